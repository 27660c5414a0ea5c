// SVG paths on a 16×16 grid. Unicode symbols would look different on every system.
const shapes: Record<string, string> = {
  waiting: 'M8 3.5a4.5 4.5 0 1 0 0 9a4.5 4.5 0 1 0 0-9',
  running: 'M8 3.5a4.5 4.5 0 1 0 0 9a4.5 4.5 0 1 0 0-9',
  succeeded: 'M3.5 8.5l3 3l6-7',
  failed: 'M4 4l8 8M12 4l-8 8',
  warning: 'M8 2.5l6 10.5h-12zM8 6.75v2.25M8 11v.01',
  cancelled: 'M8 3.5a4.5 4.5 0 1 0 0 9a4.5 4.5 0 1 0 0-9M5 11l6-6',
}

// Maps the other API states to the shapes.
const kinds: Record<string, string> = {
  pending: 'waiting',
  queued: 'waiting',
  placed: 'waiting',
  starting: 'waiting',
  draining: 'running',
  ended: 'succeeded',
  ready: 'succeeded',
  lost: 'failed',
  skipped: 'cancelled',
  down: 'failed',
  silent: 'failed',
  stopped: 'cancelled',
  pruned: 'cancelled',
}

/** stateLabel returns the display name of a state. */
export function stateLabel(state: string): string {
  return state.replaceAll('_', ' ')
}

/** StateMark is the icon for a state. The shape identifies the state; only running, warning and failed also have a color. */
export function StateMark({ state = 'waiting', title }: { state?: string; title?: string }) {
  const kind = shapes[state] ? state : (kinds[state] ?? 'waiting')
  const label = title ?? stateLabel(state)
  return (
    <svg className="mark" data-state={kind} viewBox="0 0 16 16" role="img" aria-label={label}>
      <title>{label}</title>
      <path d={shapes[kind]} />
      {kind === 'running' && <path d="M8 3.5a4.5 4.5 0 0 0 0 9z" fill="currentColor" />}
    </svg>
  )
}

/** NotExact labels a run whose result a restart may have changed. Without a cause, it renders nothing. */
export function NotExact({ cause }: { cause?: string }) {
  if (!cause) return null
  return (
    <span className="not-exact" title={cause}>
      not exact
    </span>
  )
}
