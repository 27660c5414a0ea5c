// Keeps cached API responses up to date, using the cluster's change feed. All tabs share one connection to the feed.
import type { Query, QueryClient } from '@tanstack/react-query'
import { redirectToLogin } from './client'
import { markReachable, markUnreachable } from './connection'
import { applyChanges, invalidates } from './invalidation'
import { type Changes, listen, type StreamEvent } from './stream'
import workerURL from './worker?sharedworker&url'

export type { Changes } from './stream'

const listeners = new Set<(changes: Changes) => void>()

/** watch subscribes to all changes and returns a function that unsubscribes. Most pages only need useGet. */
export function watch(listener: (changes: Changes) => void): () => void {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

/** After a refetch, a query cools down for this multiple of its latency, which bounds the load on the leader. */
const cooldownFactor = 50
const minCooldownMs = 500
const maxCooldownMs = 30_000
/**
 * A new stream invalidates everything. That refetch waits until this many milliseconds after the page load, because the
 * page has only just fetched its data.
 */
const startupDelayMs = 1_000

/** syncQueries patches and refetches the client's queries as changes arrive. It returns a function that stops it. */
export function syncQueries(client: QueryClient): () => void {
  /** The earliest time of each query's next refetch, and the timers of scheduled refetches, by query hash. */
  const notBefore = new Map<string, number>()
  const timers = new Map<string, ReturnType<typeof setTimeout>>()

  async function refetch(query: Query) {
    const key = query.queryHash
    // refetchQueries restarts a request in flight only if the query has data. Otherwise it would join the initial
    // request, whose response may predate the change, so that request has to finish first.
    if (query.state.data === undefined) await query.promise?.catch(() => {})
    const start = performance.now()
    timers.delete(key)
    await client.refetchQueries({ queryKey: query.queryKey, exact: true, type: 'active' })
    const now = performance.now()
    notBefore.set(key, now + Math.min(maxCooldownMs, Math.max(minCooldownMs, cooldownFactor * (now - start))))
  }

  function onChanges(changes: Changes) {
    for (const query of client.getQueryCache().getAll()) {
      const [path, parameters] = query.queryKey as [string, Record<string, unknown>?]
      if (query.state.data !== undefined) {
        const patched = applyChanges(changes, path, query.state.data)
        if (patched !== query.state.data) client.setQueryData(query.queryKey, patched, { updatedAt: query.state.dataUpdatedAt })
      }
      if (!invalidates(changes, path, parameters)) continue
      if (!query.isActive() || document.hidden)
        query.invalidate() // Refetched when it is next displayed.
      else if (!timers.has(query.queryHash)) {
        const delay = Math.max(notBefore.get(query.queryHash) ?? 0, changes.leader ? startupDelayMs : 0) - performance.now()
        timers.set(
          query.queryHash,
          setTimeout(() => void refetch(query), Math.max(0, delay)),
        )
      }
    }
    for (const listener of listeners) listener(changes)
  }

  function onEvent(event: StreamEvent) {
    if (event.kind === 'changes') onChanges(event.changes)
    else if (event.kind === 'live') markReachable()
    else if (event.kind === 'lost') markUnreachable(new Date(event.next), event.reason)
    else redirectToLogin()
  }

  const disconnect = connect(onEvent)
  return () => {
    for (const timer of timers.values()) clearTimeout(timer)
    disconnect()
  }
}

/** A Trusted Types policy for the worker's URL. The content security policy in package console allows no other. */
interface ScriptPolicy {
  createScriptURL: (url: string) => string
}
const { trustedTypes } = window as { trustedTypes?: { createPolicy: (name: string, policy: ScriptPolicy) => ScriptPolicy } }
const scripts = trustedTypes?.createPolicy('weir', { createScriptURL: (url) => url })

/** connect receives events from the shared worker, or opens a stream directly if shared workers are unsupported. */
function connect(onEvent: (event: StreamEvent) => void): () => void {
  if (!('SharedWorker' in window)) {
    listen(onEvent)
    return () => {}
  }
  const worker = new SharedWorker(scripts?.createScriptURL(workerURL) ?? workerURL, { type: 'module', name: 'weir' })
  const attach = () => worker.port.postMessage('here')
  const detach = () => worker.port.postMessage('gone')
  worker.port.onmessage = ({ data }) => onEvent(data as StreamEvent)
  worker.onerror = () => listen(onEvent) // The script cannot be loaded, for example after an upgrade.
  attach()
  addEventListener('pageshow', attach)
  addEventListener('pagehide', detach)
  addEventListener('online', attach)
  return () => {
    removeEventListener('pageshow', attach)
    removeEventListener('pagehide', detach)
    removeEventListener('online', attach)
    detach()
  }
}
