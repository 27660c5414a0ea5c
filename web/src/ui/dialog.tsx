import { type ReactNode, useEffect, useRef } from 'react'

export interface DialogProps {
  title: string
  onClose: () => void
  children: ReactNode
  /** Hides the title. Screen readers still announce it. */
  plain?: boolean
  /** Fills most of the window, for content such as images and tables. */
  wide?: boolean
}

/** Dialog is a modal that is open while it is mounted. Escape or a click on the backdrop closes it. */
export function Dialog({ title, onClose, children, plain, wide }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null)
  useEffect(() => {
    element.current?.showModal()
  }, [])
  return (
    // biome-ignore lint/a11y/useKeyWithClickEvents: Escape is the keyboard equivalent
    <dialog
      className="dialog"
      data-plain={plain}
      data-wide={wide}
      ref={element}
      onClose={onClose}
      aria-label={title}
      onClick={(event) => event.target === element.current && onClose()}
    >
      <div>
        {!plain && <h2>{title}</h2>}
        {children}
      </div>
    </dialog>
  )
}
