import { useCallback } from 'react'
import { useSearchParams } from 'wouter'

/** useParameter is like useState for a URL query parameter. The parameter is omitted while it equals fallback. */
export function useParameter(name: string, fallback = ''): [string, (value: string) => void] {
  const [parameters, setParameters] = useSearchParams()
  const set = useCallback(
    (value: string) =>
      setParameters(
        (before) => {
          const next = new URLSearchParams(before)
          if (value === fallback) next.delete(name)
          else next.set(name, value)
          return next
        },
        { replace: true },
      ),
    [name, fallback, setParameters],
  )
  return [parameters.get(name) ?? fallback, set]
}
