import { useCallback, useMemo } from 'react'
import { useParameter } from '../ui'

/** Zoom is the visible range of the x axis in axis units, or undefined for the whole range. */
export type Zoom = readonly [number, number] | undefined

/** useZoom stores the zoom that a page's charts share in the URL: ?zoom=100-2000. */
export function useZoom(name = 'zoom'): [Zoom, (zoom: Zoom) => void] {
  const [text, setText] = useParameter(name)
  const zoom = useMemo<Zoom>(() => {
    const [from = Number.NaN, to = Number.NaN] = text.split('-').map(Number)
    return text && from < to ? [from, to] : undefined
  }, [text])
  const setZoom = useCallback((next: Zoom) => setText(next ? next.map((x) => Math.round(x)).join('-') : ''), [setText])
  return [zoom, setZoom]
}
