import { type ReactNode, useRef, useState } from 'react'
import { Button } from '../../ui'

/** FileButton is a button that opens the system's file picker. */
export function FileButton({
  children,
  busy,
  onFile,
  kind,
}: {
  children: ReactNode
  busy?: string
  onFile: (file: File) => void
  kind?: 'full' | 'plain' | 'quiet'
}) {
  const input = useRef<HTMLInputElement>(null)
  return (
    <>
      <Button kind={kind} busy={busy} onClick={() => input.current?.click()}>
        {children}
      </Button>
      <input
        ref={input}
        type="file"
        hidden
        onChange={(event) => {
          const file = event.target.files?.[0]
          event.target.value = ''
          if (file) onFile(file)
        }}
      />
    </>
  )
}

/** DropZone accepts a file that is dropped anywhere on its children. */
export function DropZone({ children, label, onFile }: { children: ReactNode; label: string; onFile: (file: File) => void }) {
  const [over, setOver] = useState(false)
  return (
    <section
      aria-label={label}
      className="data-drop"
      data-over={over}
      onDragOver={(event) => {
        if (!event.dataTransfer.types.includes('Files')) return
        event.preventDefault()
        setOver(true)
      }}
      onDragLeave={(event) => {
        if (!event.currentTarget.contains(event.relatedTarget as Node)) setOver(false)
      }}
      onDrop={(event) => {
        event.preventDefault()
        setOver(false)
        const file = event.dataTransfer.files[0]
        if (file) onFile(file)
      }}
    >
      {over && <p className="data-drop-hint">{label}</p>}
      {children}
    </section>
  )
}
