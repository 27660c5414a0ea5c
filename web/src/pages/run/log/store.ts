// A client-side cache of log lines, indexed by position. It loads pages on demand and polls while the run is active.
import { ApiError, type ApiResponse, get } from '../../../api'

export type Line = NonNullable<ApiResponse<'/runs/{run}/log'>['lines']>[number]
export type Process = NonNullable<ApiResponse<'/runs/{run}/log'>['processes']>[number]
export type Filter = { run: string; step?: string; task_id?: string }

/** The number of lines per request. */
const pageSize = 400
/** Above this many cached lines, those far from the view are evicted. */
const maxCachedLines = 40_000
/** The polling interval for an active run, in milliseconds. */
const pollMs = 1000

interface CachedLine {
  line: Line
  /** Whether the line's position is final. Late lines from other processes can still move unsettled lines. */
  settled: boolean
}

export class LogStore {
  total = 0
  over = false
  firstError = 0
  processes: Process[] = []
  /** The message of the last API error, or ''. */
  problem = ''
  /** Whether the first request has completed. */
  loaded = false

  private readonly lines = new Map<number, CachedLine>()
  private readonly inFlight = new Set<number>()
  private view: readonly [number, number] = [1, 1]
  private readonly watchers = new Set<() => void>()
  private timer?: ReturnType<typeof setTimeout>
  private version = 0
  private readonly filter: Filter

  constructor(filter: Filter) {
    this.filter = filter
  }

  /** subscribe and snapshot implement useSyncExternalStore. The store only polls while it has subscribers. */
  subscribe = (watcher: () => void) => {
    this.watchers.add(watcher)
    if (this.watchers.size === 1) void this.poll()
    return () => {
      this.watchers.delete(watcher)
      if (this.watchers.size === 0) clearTimeout(this.timer)
    }
  }
  snapshot = () => this.version

  at(position: number): Line | undefined {
    return this.lines.get(position)?.line
  }

  /** show sets the visible range and fetches the pages that are missing from it. */
  show(from: number, to: number) {
    this.view = [from, to]
    for (let first = from - ((from - 1) % pageSize); first <= Math.min(to, this.total); first += pageSize) {
      for (let position = Math.max(first, from); position < first + pageSize && position <= Math.min(to, this.total); position++) {
        if (this.lines.has(position)) continue
        void this.fetchLines({ from: first, limit: pageSize }, first)
        break
      }
    }
  }

  /** find returns the position of the line with the given number, or 0 if the request fails. */
  async find(line: number): Promise<number> {
    const response = await this.fetchLines({ line, limit: pageSize })
    return response?.from ?? 0
  }

  /** resume restarts polling, which is needed when a finished run is retried. */
  resume = () => {
    if (this.watchers.size > 0 && this.loaded) void this.poll()
  }

  /** poll fetches the newest lines and reschedules itself until the run has finished. */
  private async poll() {
    clearTimeout(this.timer)
    const atEnd = this.view[1] >= this.total
    // Unless the end is visible, only the total is needed.
    await this.fetchLines({ from: 0, limit: atEnd || !this.loaded ? pageSize : 1, processes: true }, 0)
    if (this.hasUnsettledLines()) await this.fetchLines({ from: this.view[0], limit: pageSize }, -1)
    if (this.watchers.size > 0 && !this.over) this.timer = setTimeout(() => void this.poll(), document.hidden ? 5 * pollMs : pollMs)
  }

  /** hasUnsettledLines reports whether any visible line can still change its position. */
  private hasUnsettledLines(): boolean {
    for (let position = this.view[0]; position <= this.view[1]; position++) if (this.lines.get(position)?.settled === false) return true
    return false
  }

  private async fetchLines(
    params: { from?: number; line?: number; limit: number; processes?: boolean },
    key?: number,
  ): Promise<ApiResponse<'/runs/{run}/log'> | undefined> {
    if (key !== undefined && this.inFlight.has(key)) return undefined
    if (key !== undefined) this.inFlight.add(key)
    try {
      const response = await get('/runs/{run}/log', { ...this.filter, ...params })
      this.merge(response)
      this.problem = ''
      return response
    } catch (error) {
      if (error instanceof ApiError && error.code !== 'unreachable') {
        this.problem = error.message
        this.over = error.status < 500
      }
      return undefined
    } finally {
      if (key !== undefined) this.inFlight.delete(key)
      this.loaded = true
      this.notify()
    }
  }

  private merge(response: ApiResponse<'/runs/{run}/log'>) {
    const { lines = [], from = 0, total = 0, settled = 0, over = false, first_error = 0, processes } = response
    this.total = Math.max(this.total, total)
    this.over = over
    this.firstError = first_error
    if (processes?.length) this.processes = processes
    lines.forEach((line, i) => {
      this.lines.set(from + i, { line, settled: over || from + i <= settled })
    })
    if (this.lines.size > maxCachedLines) {
      for (const position of this.lines.keys())
        if (position < this.view[0] - maxCachedLines / 4 || position > this.view[1] + maxCachedLines / 4) this.lines.delete(position)
    }
  }

  private notify() {
    this.version++
    for (const watcher of this.watchers) watcher()
  }
}
