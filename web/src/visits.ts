// Per-browser history in localStorage: which runs the user has seen, and when they last visited.
const seenKey = 'weir.looked'
const visitKey = 'weir.visit'
const maxSeenRuns = 500
const visitGapMs = 30 * 60_000

function read<T>(key: string, fallback: T): T {
  try {
    return JSON.parse(localStorage.getItem(key) ?? '') as T
  } catch {
    return fallback
  }
}

function write(key: string, value: unknown) {
  try {
    localStorage.setItem(key, JSON.stringify(value))
  } catch {
    // Without localStorage, every failure appears unseen.
  }
}

/** markSeen records that the user opened these runs or dismissed their failures. */
export function markSeen(...runs: string[]) {
  const times = read<Record<string, number>>(seenKey, {})
  for (const run of runs) times[run] = Date.now()
  const newest = Object.entries(times).sort((a, b) => b[1] - a[1])
  write(seenKey, Object.fromEntries(newest.slice(0, maxSeenRuns)))
}

/** isUnseen reports whether the user has not seen a run since it ended. */
export function isUnseen(run: number | undefined, endedAt?: string): boolean {
  const at = read<Record<string, number>>(seenKey, {})[String(run)]
  return at === undefined || (endedAt !== undefined && Date.parse(endedAt) > at)
}

let since: Date | undefined

/** lastVisit returns the end of the user's previous visit. A new visit starts after 30 minutes of inactivity. */
export function lastVisit(): Date {
  const day = 24 * 60 * 60_000
  if (since) return since
  const {
    began = Date.now() - day,
    active = 0,
    before = Date.now() - day,
  } = read<{ began?: number; active?: number; before?: number }>(visitKey, {})
  const isNew = Date.now() - active > visitGapMs
  const visit = isNew ? { began: Date.now(), before: active || before } : { began, before }
  since = new Date(visit.before)
  const recordActivity = () => document.hidden || write(visitKey, { ...visit, active: Date.now() })
  recordActivity()
  setInterval(recordActivity, 60_000)
  return since
}
