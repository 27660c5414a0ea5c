import { useEffect, useRef, useState } from 'react'
import { Button } from './button'

export interface MenuItem {
  label: string
  onClick: () => void
  /** The equivalent keyboard shortcut. */
  shortcut?: string
  /** The tooltip, preferably the equivalent CLI command. */
  title?: string
  disabled?: boolean
}

/** Menu is a dropdown of secondary actions. */
export function Menu({ items, label = '⋯', name = 'More actions' }: { items: MenuItem[]; label?: string; name?: string }) {
  const [open, setOpen] = useState(false)
  const element = useRef<HTMLSpanElement>(null)
  useEffect(() => {
    if (!open) return
    const close = (event: Event) => {
      if (event instanceof KeyboardEvent ? event.key === 'Escape' : !element.current?.contains(event.target as Node)) setOpen(false)
    }
    document.addEventListener('pointerdown', close)
    document.addEventListener('keydown', close)
    return () => {
      document.removeEventListener('pointerdown', close)
      document.removeEventListener('keydown', close)
    }
  }, [open])
  return (
    <span ref={element} style={{ position: 'relative' }}>
      <Button kind="quiet" onClick={() => setOpen(!open)} title={name} name={name}>
        {label}
      </Button>
      {open && (
        <div className="menu" role="menu">
          {items.map((item) => (
            <button
              key={item.label}
              type="button"
              role="menuitem"
              disabled={item.disabled}
              title={item.title}
              onClick={() => {
                setOpen(false)
                item.onClick()
              }}
            >
              {item.label}
              {item.shortcut && <kbd>{item.shortcut}</kbd>}
            </button>
          ))}
        </div>
      )}
    </span>
  )
}
