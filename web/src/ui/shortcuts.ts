import { useEffect, useRef } from 'react'

/** Shortcuts maps KeyboardEvent.key values to actions: {l: {description: 'Show logs', run: openLog}}. */
export type Shortcuts = Record<string, { description: string; run: () => void }>

const active: { current: Shortcuts }[] = []

/** activeShortcuts returns all registered shortcuts. For a duplicate key, the latest registration wins. */
export function activeShortcuts(): Shortcuts {
  return Object.assign({}, ...active.map((keys) => keys.current))
}

function isTyping(target: EventTarget | null): boolean {
  return target instanceof HTMLElement && (target.isContentEditable || /^(INPUT|TEXTAREA|SELECT)$/.test(target.tagName))
}

function onKeyDown(event: KeyboardEvent) {
  if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.altKey) return
  if (isTyping(event.target) || document.querySelector('dialog[open]')) return
  for (const keys of active.toReversed()) {
    const key = keys.current[event.key]
    if (key) {
      event.preventDefault()
      key.run()
      return
    }
  }
}

/** useShortcuts registers shortcuts while the component is mounted. They are disabled in inputs and dialogs. */
export function useShortcuts(keys: Shortcuts) {
  const latest = useRef(keys)
  latest.current = keys
  useEffect(() => {
    if (active.length === 0) window.addEventListener('keydown', onKeyDown)
    active.push(latest)
    return () => {
      active.splice(active.indexOf(latest), 1)
      if (active.length === 0) window.removeEventListener('keydown', onKeyDown)
    }
  }, [])
}
