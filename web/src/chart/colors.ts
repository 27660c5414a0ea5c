import { useEffect, useReducer } from 'react'

// A canvas cannot use CSS variables, so a hidden element resolves them.
let probe: HTMLElement | undefined
let cache = new Map<string, string>()

/** resolveColor returns the computed value of a CSS color, such as var(--series-1), in the current theme. */
export function resolveColor(color: string): string {
  let found = cache.get(color)
  if (found === undefined) {
    if (!probe) {
      probe = document.createElement('span')
      probe.hidden = true
      document.body.append(probe)
    }
    probe.style.color = color
    found = getComputedStyle(probe).color
    cache.set(color, found)
  }
  return found
}

/** useTheme returns a counter that increases, causing a render, whenever the theme changes. */
export function useTheme(): number {
  const [changes, change] = useReducer((n: number) => n + 1, 0)
  useEffect(() => {
    const invalidate = () => {
      cache = new Map()
      change()
    }
    const queries = ['(prefers-color-scheme: dark)', '(prefers-contrast: more)'].map((query) => matchMedia(query))
    for (const query of queries) query.addEventListener('change', invalidate)
    const observer = new MutationObserver(invalidate)
    observer.observe(document.documentElement, { attributeFilter: ['data-theme'] })
    return () => {
      for (const query of queries) query.removeEventListener('change', invalidate)
      observer.disconnect()
    }
  }, [])
  return changes
}
