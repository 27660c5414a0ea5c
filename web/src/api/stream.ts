// A client for the cluster's server-sent events. It uses no DOM, so that it can run in the shared worker (worker.ts).
import type { components } from './schema'

export type Changes = components['schemas']['WatchChangesResponse']

export type StreamEvent =
  | { kind: 'changes'; changes: Changes }
  | { kind: 'live' }
  /** since and next are Unix times in milliseconds. */
  | { kind: 'lost'; reason: string; since: number; next: number }
  /** The server responded with 401. */
  | { kind: 'unauthorized' }

/** The server sends a message or a keepalive at least every 15 s. */
const idleTimeoutMs = 40_000
/** A leader responds immediately, and an election takes a second or two. */
const electionTimeoutMs = 4_000
const backoffMs = [500, 1_000, 2_000, 4_000]

/** listen passes events to emit and reconnects with backoff. reconnect() skips the backoff if no stream is open. */
export function listen(emit: (event: StreamEvent) => void): { reconnect: () => void } {
  let attempts = 0
  let since = 0
  let open = false
  let timer: ReturnType<typeof setTimeout> | undefined

  function scheduleRetry(reason: string) {
    since ||= Date.now()
    const delay = backoffMs[Math.min(attempts++, backoffMs.length - 1)] ?? 0
    emit({ kind: 'lost', reason, since, next: Date.now() + delay })
    timer = setTimeout(connect, delay)
  }

  async function connect() {
    clearTimeout(timer)
    open = true
    const controller = new AbortController()
    let idleTimer = setTimeout(() => controller.abort(), idleTimeoutMs)
    const electionTimer = setTimeout(() => {
      since ||= Date.now()
      emit({ kind: 'lost', reason: 'Waiting for the coordinators to elect a leader.', since, next: Date.now() + electionTimeoutMs })
    }, electionTimeoutMs)
    try {
      const response = await fetch('/api/v1/events', { headers: { Accept: 'text/event-stream' }, signal: controller.signal })
      clearTimeout(electionTimer)
      if (response.status === 401) {
        emit({ kind: 'unauthorized' })
        return
      }
      if (!response.ok || !response.body) {
        const { error } = (await response.json().catch(() => ({}))) as { error?: string }
        scheduleRetry(error || `${response.status} ${response.statusText}`)
        return
      }
      attempts = since = 0
      emit({ kind: 'live' })
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
      let text = ''
      for (;;) {
        const { value, done } = await reader.read()
        if (done) break
        clearTimeout(idleTimer)
        idleTimer = setTimeout(() => controller.abort(), idleTimeoutMs)
        text += value
        for (let end = text.indexOf('\n\n'); end >= 0; end = text.indexOf('\n\n')) {
          const changes = parseEvent(text.slice(0, end))
          text = text.slice(end + 2)
          if (changes) emit({ kind: 'changes', changes })
        }
      }
      timer = setTimeout(connect, 100) // The leader changed. The next stream starts by invalidating everything.
    } catch {
      scheduleRetry('The cluster is not responding.')
    } finally {
      clearTimeout(idleTimer)
      clearTimeout(electionTimer)
      open = false
    }
  }

  void connect()
  return {
    reconnect() {
      if (!open) void connect()
    },
  }
}

/**
 * parseEvent returns the changes in a server-sent event. It ignores named events, which precede the end of the stream,
 * and keepalive comments.
 */
function parseEvent(event: string): Changes | undefined {
  return event.startsWith('data: ') ? (JSON.parse(event.slice(6)) as Changes) : undefined
}
