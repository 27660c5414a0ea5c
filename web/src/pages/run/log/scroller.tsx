// A virtual scroller for millions of lines of variable height. Browsers cap the height of elements, so the scroll bar
// maps to line positions instead of pixels, and only the lines near the viewport are rendered. The scroll state is the
// line at the top edge and the number of its pixels that are hidden.
import {
  type KeyboardEvent,
  type ReactNode,
  type Ref,
  useEffect,
  useImperativeHandle,
  useLayoutEffect,
  useReducer,
  useRef,
  useState,
} from 'react'

/** The height of an unwrapped line, in pixels. */
const lineHeight = 18
/** The number of lines rendered on each side of the viewport, so that they can be measured before they appear. */
const overscan = 30
/** The maximum height of the spacer in pixels, which is below every browser's limit. */
const maxSpacerHeight = 8_000_000

export interface ScrollerHandle {
  /** Scrolls so that a position is a third of the way down the viewport. */
  jump: (position: number) => void
  toEnd: () => void
  focus: () => void
}

export interface ScrollerProps {
  name: string
  total: number
  /** Renders one line. The element must use the position as its key. */
  line: (position: number) => ReactNode
  /** Receives the visible range and whether it is at the end. */
  onView: (from: number, to: number, atEnd: boolean) => void
  ref?: Ref<ScrollerHandle>
}

export function Scroller({ name, total, line, onView, ref }: ScrollerProps) {
  const outer = useRef<HTMLDivElement>(null)
  const layer = useRef<HTMLDivElement>(null)
  const [height, setHeight] = useState(400)
  const [, redraw] = useReducer((n: number) => n + 1, 0)
  // The top line and its hidden pixels. If end is set, the view sticks to the end instead.
  const at = useRef({ top: 1, offset: 0, end: true })
  const shift = useRef(0) // pixels to scroll once the lines around a jump target are rendered
  const expected = useRef(0) // the last known scrollTop, to ignore scroll events caused by layout
  const dragTimer = useRef<ReturnType<typeof setTimeout>>(undefined) // set while the user drags the scroll bar
  const touched = useRef(false)

  const visible = Math.ceil(height / lineHeight)
  const first = at.current.end ? Math.max(1, total - visible) : Math.min(at.current.top, Math.max(1, total))
  const from = Math.max(1, first - overscan)
  const to = Math.min(total, first + visible + overscan)
  const spacer = Math.max(height, Math.min(total * lineHeight, maxSpacerHeight))

  const heightOf = (position: number) => (layer.current?.children[position - from] as HTMLElement | undefined)?.offsetHeight ?? lineHeight
  const topOf = (position: number) => (layer.current?.children[position - from] as HTMLElement | undefined)?.offsetTop ?? 0

  /** leaveEnd converts the stick-to-end state into an explicit top line and offset. */
  const leaveEnd = () => {
    const hidden = Math.max(0, (layer.current?.offsetHeight ?? 0) - height)
    let top = from
    while (top < to && topOf(top) + heightOf(top) <= hidden) top++
    at.current = { top, offset: hidden - topOf(top), end: false }
  }

  /** move scrolls by a number of pixels. It returns false if the view is already at that limit. */
  const move = (pixels: number): boolean => {
    if (pixels > 0 && at.current.end) return false
    if (at.current.end) leaveEnd()
    let { top, offset } = at.current
    if (pixels < 0 && top === 1 && offset <= 0) return false
    offset += pixels
    while (offset < 0 && top > 1) offset += heightOf(--top)
    while (offset >= heightOf(top) && top < total) offset -= heightOf(top++)
    at.current = { top, offset: Math.max(0, offset), end: false }
    redraw()
    return true
  }

  /** layout positions the rendered lines and the scroll bar according to the scroll state. */
  const layout = () => {
    const lines = layer.current
    const box = outer.current
    if (!lines || !box) return
    if (shift.current) {
      const pixels = shift.current
      shift.current = 0
      if (move(pixels)) return
    }
    const lowest = height - lines.offsetHeight
    let y = at.current.end ? lowest : -(topOf(at.current.top) + at.current.offset)
    if (!at.current.end && to === total && y <= lowest) {
      at.current.end = true
      y = lowest
    }
    lines.style.transform = `translateY(${Math.min(0, y)}px)`
    const { top, offset, end } = at.current
    if (!dragTimer.current) {
      const share = end ? 1 : (top - 1 + offset / heightOf(top)) / Math.max(1, total - visible)
      box.scrollTop = Math.min(1, share) * (spacer - height)
      expected.current = box.scrollTop
    }
    onView(first, Math.min(total, first + visible), end)
  }
  useLayoutEffect(layout)

  useEffect(() => {
    const box = outer.current
    if (!box) return
    const observer = new ResizeObserver(() => box.clientHeight > 0 && setHeight(box.clientHeight))
    observer.observe(box)
    return () => observer.disconnect()
  }, [])

  const jump = (position: number) => {
    at.current = { top: Math.max(1, position), offset: 0, end: false }
    shift.current = -Math.round(height / 3)
    redraw()
  }
  const toEnd = () => {
    at.current = { ...at.current, end: true }
    redraw()
  }
  useImperativeHandle(ref, () => ({ jump, toEnd, focus: () => outer.current?.focus() }))

  // The wheel scrolls by pixels, and scrolls the page once the log is at its limit. That requires preventDefault, and
  // therefore a listener that is not passive.
  const onWheel = useRef<(event: WheelEvent) => void>(undefined)
  onWheel.current = (event) => {
    if (event.ctrlKey || event.deltaY === 0) return
    const unit = event.deltaMode === 1 ? lineHeight : event.deltaMode === 2 ? height : 1
    if (move(event.deltaY * unit)) event.preventDefault()
  }
  useEffect(() => {
    const box = outer.current
    const listener = (event: WheelEvent) => onWheel.current?.(event)
    box?.addEventListener('wheel', listener, { passive: false })
    return () => box?.removeEventListener('wheel', listener)
  }, [])

  const onScroll = () => {
    const box = outer.current
    if (!box || Math.abs(box.scrollTop - expected.current) < 1) return
    const pixels = box.scrollTop - expected.current
    expected.current = box.scrollTop
    clearTimeout(dragTimer.current)
    dragTimer.current = setTimeout(() => {
      dragTimer.current = undefined // Setting scrollTop any earlier would interrupt the drag.
      redraw()
    }, 200)
    if (touched.current && Math.abs(pixels) < height) {
      move(pixels)
      return
    }
    const share = box.scrollTop / Math.max(1, spacer - height)
    at.current = { top: 1 + Math.floor(share * Math.max(0, total - visible)), offset: 0, end: share > 0.9999 }
    redraw()
  }

  const onKeyDown = (event: KeyboardEvent) => {
    if (event.target !== outer.current || event.altKey || event.ctrlKey || event.metaKey) return
    const pageHeight = height - 2 * lineHeight
    const steps: Record<string, () => void> = {
      ArrowDown: () => move(2 * lineHeight),
      ArrowUp: () => move(-2 * lineHeight),
      PageDown: () => move(pageHeight),
      PageUp: () => move(-pageHeight),
      ' ': () => move(event.shiftKey ? -pageHeight : pageHeight),
      Home: () => jump(1),
      End: toEnd,
    }
    const step = steps[event.key]
    if (!step) return
    event.preventDefault()
    step()
  }

  const rows = []
  for (let position = from; position <= to; position++) rows.push(line(position))
  return (
    <section
      className="log-scroller"
      ref={outer}
      aria-label={name}
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the region scrolls by keyboard
      tabIndex={0}
      onScroll={onScroll}
      onKeyDown={onKeyDown}
      onPointerDown={(event) => {
        touched.current = event.pointerType === 'touch'
      }}
    >
      <div style={{ height: spacer }}>
        <div className="log-view" style={{ height }}>
          <div ref={layer} className="log-lines">
            {rows}
          </div>
        </div>
      </div>
    </section>
  )
}
