// When the user last visited, kept per browser in localStorage.
const visitKey = 'weir.visit'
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
    // Without localStorage, the last visit is always a day ago.
  }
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
