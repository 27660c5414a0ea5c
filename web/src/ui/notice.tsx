import type { ReactNode } from 'react'
import type { ApiError } from '../api'
import { Button } from './button'
import { Command, copy } from './command'

/** Notice shows a hint or an error. An error whose children are a string has a copy button. */
export function Notice({ kind = 'hint', children }: { kind?: 'error' | 'hint'; children: ReactNode }) {
  const [sentence, ...lines] = typeof children === 'string' ? children.split('\n') : [children]
  return (
    <div className="notice" data-kind={kind} role={kind === 'error' ? 'alert' : 'status'}>
      <div>
        {sentence}
        {lines.length > 0 && <pre>{lines.join('\n')}</pre>}
      </div>
      {kind === 'error' && typeof children === 'string' && (
        <Button kind="quiet" onClick={() => copy(children)}>
          Copy
        </Button>
      )}
    </div>
  )
}

/** Empty is an empty state: an explanation and, optionally, the command that creates the first item. */
export function Empty({ children, command }: { children: ReactNode; command?: string }) {
  return (
    <div className="empty">
      <p>{children}</p>
      {command && <Command line={command} />}
    </div>
  )
}

/** Skeleton is a loading placeholder. CSS delays it by 150 ms to avoid flicker. */
export function Skeleton({ rows = 5 }: { rows?: number }) {
  return (
    <div className="waiting" aria-busy="true" role="status" aria-label="Loading">
      Loading…
      {Array.from({ length: rows }, (_, i) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: the rows are interchangeable
        <i key={i} style={{ width: `${90 - ((i * 17) % 40)}%` }} />
      ))}
    </div>
  )
}

interface Query<T> {
  data?: T
  error: ApiError | null
}

/** QueryView renders a query: a skeleton while it loads, then its data, with any error above the stale data. */
export function QueryView<T>({ query, rows, children }: { query: Query<T>; rows?: number; children: (data: T) => ReactNode }) {
  const { data, error } = query
  return (
    <>
      {error && error.code !== 'unreachable' && <Notice kind="error">{error.message}</Notice>}
      {data !== undefined ? children(data) : error ? null : <Skeleton rows={rows} />}
    </>
  )
}
