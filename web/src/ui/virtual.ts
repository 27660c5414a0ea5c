import { type RefObject, useEffect, useLayoutEffect, useState } from 'react'

const step = 8
const overscan = 12

/**
 * useVisibleRows returns the half-open range of rows to render: those in the viewport plus an overscan. All rows must
 * have the same height.
 */
export function useVisibleRows(list: RefObject<HTMLElement | null>, count: number, height: number): [number, number] {
  const [range, setRange] = useState<[number, number]>([0, 48])
  const measure = () => {
    const top = list.current?.getBoundingClientRect().top
    if (top === undefined) return
    const first = Math.max(0, Math.floor((-top / height - overscan) / step) * step)
    const last = Math.ceil(((innerHeight - top) / height + overscan) / step) * step
    setRange((range) => (range[0] === first && range[1] === last ? range : [first, last]))
  }
  useLayoutEffect(measure)
  // biome-ignore lint/correctness/useExhaustiveDependencies: the listeners only need replacing when count or height changes
  useEffect(() => {
    addEventListener('scroll', measure, { passive: true, capture: true })
    addEventListener('resize', measure)
    return () => {
      removeEventListener('scroll', measure, { capture: true })
      removeEventListener('resize', measure)
    }
  }, [count, height])
  return [Math.min(range[0], count), Math.min(range[1], count)]
}
