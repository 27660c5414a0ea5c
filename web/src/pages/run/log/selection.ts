import { useCallback, useMemo, useSyncExternalStore } from 'react'

/** Lines is the range of selected lines in the URL fragment: #L120 or #L120-130. */
export type Lines = readonly [from: number, to: number] | undefined

const events = ['hashchange', 'popstate', 'pushState', 'replaceState'] // the router dispatches the last two

function subscribe(changed: () => void) {
  for (const event of events) window.addEventListener(event, changed)
  return () => {
    for (const event of events) window.removeEventListener(event, changed)
  }
}

export function linesOf(hash: string): Lines {
  const [, from, to] = /^#L(\d+)(?:-L?(\d+))?$/.exec(hash) ?? []
  if (!from) return undefined
  const ends = [Number(from), Number(to ?? from)].sort((a, b) => a - b)
  return [ends[0] ?? 0, ends[1] ?? 0]
}

/** useLines stores the selected lines in the URL fragment, so that links to them can be shared. */
export function useLines(): [Lines, (lines: Lines) => void] {
  const hash = useSyncExternalStore(subscribe, () => location.hash)
  const lines = useMemo(() => linesOf(hash), [hash])
  const select = useCallback((next: Lines) => {
    const text = next ? (next[0] === next[1] ? `#L${next[0]}` : `#L${next[0]}-${next[1]}`) : ''
    history.replaceState(history.state, '', location.pathname + location.search + text)
  }, [])
  return [lines, select]
}
