// Tracks whether the cluster is reachable. ConnectionBanner displays this state at the top of every page.
import { useSyncExternalStore } from 'react'

export type Connection = { lost: false } | { lost: true; since: Date; nextAttempt: Date; reason: string }

const retryDelayMs = 4000
let state: Connection = { lost: false }
const listeners = new Set<() => void>()

function setState(next: Connection) {
  state = next
  for (const listener of listeners) listener()
}

/** markReachable records that the cluster responded. */
export function markReachable() {
  if (state.lost) setState({ lost: false })
}

/** markUnreachable records a connection failure, the time of the next attempt and the server's reason, if any. */
export function markUnreachable(nextAttempt = new Date(Date.now() + retryDelayMs), reason = '') {
  setState({ lost: true, since: state.lost ? state.since : new Date(), nextAttempt, reason: reason || (state.lost ? state.reason : '') })
}

export function useConnection(): Connection {
  return useSyncExternalStore(
    (listener) => {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
    () => state,
  )
}
