import { useState } from 'react'

/** copy writes text to the clipboard, with a fallback for pages without TLS, which lack navigator.clipboard. */
export async function copy(text: string): Promise<void> {
  if (navigator.clipboard) return navigator.clipboard.writeText(text)
  const area = document.createElement('textarea')
  area.value = text
  document.body.append(area)
  area.select()
  document.execCommand('copy')
  area.remove()
}

/** Command shows a command line and copies it when clicked. */
export function Command({ line }: { line: string }) {
  const [copied, setCopied] = useState(false)
  return (
    <button
      type="button"
      className="command"
      title="Copy to clipboard"
      onClick={() => copy(line).then(() => setCopied(true))}
      onBlur={() => setCopied(false)}
      onPointerLeave={() => setCopied(false)}
    >
      <code>{line}</code>
      <span aria-live="polite">{copied ? 'Copied' : 'Copy'}</span>
    </button>
  )
}
