import { type KeyboardEvent, type ReactNode, useRef } from 'react'
import { Skeleton } from '../../ui'

export interface Tab {
  key: string
  name: string
  /** Renders the panel. A panel is mounted when first opened, and stays mounted to keep its state. */
  body: (active: boolean) => ReactNode
}

/** Tabs shows a placeholder while open is empty. */
export function Tabs({ tabs, open, onOpen }: { tabs: Tab[]; open: string; onOpen: (key: string) => void }) {
  const seen = useRef(new Set<string>())
  seen.current.add(open)
  const onKeyDown = (event: KeyboardEvent<HTMLDivElement>) => {
    const by = event.key === 'ArrowRight' ? 1 : event.key === 'ArrowLeft' ? -1 : 0
    if (!by) return
    const next = tabs[(tabs.findIndex((tab) => tab.key === open) + by + tabs.length) % tabs.length]
    if (!next) return
    onOpen(next.key)
    event.currentTarget.querySelector<HTMLElement>(`[data-tab="${next.key}"]`)?.focus()
  }
  return (
    <div className="run-tabs">
      <div role="tablist" aria-label="Run details" onKeyDown={onKeyDown}>
        {tabs.map(({ key, name }) => (
          <button
            key={key}
            type="button"
            role="tab"
            id={`tab-${key}`}
            data-tab={key}
            aria-selected={key === open}
            aria-controls={`panel-${key}`}
            tabIndex={key === open ? 0 : -1}
            onClick={() => onOpen(key)}
          >
            {name}
          </button>
        ))}
      </div>
      {!open && <Skeleton rows={8} />}
      {tabs.map(({ key, body }) => (
        <div key={key} role="tabpanel" id={`panel-${key}`} aria-labelledby={`tab-${key}`} hidden={key !== open}>
          {seen.current.has(key) && body(key === open)}
        </div>
      ))}
    </div>
  )
}
