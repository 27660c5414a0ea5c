/** Paint is the line style of a series: one of eight colors, and a dash pattern once the colors run out. */
export interface Paint {
  /** A CSS color, such as var(--series-1). */
  color: string
  dash: number[]
}

const colors = 8
const dashes = [[], [7, 4], [2, 3], [9, 3, 2, 3]]
/** The palette index of every key seen so far, so that a run keeps its color across pages. */
const indexByKey = new Map<string, number>()

function paint(index: number): Paint {
  return { color: `var(--series-${(index % colors) + 1})`, dash: dashes[Math.floor(index / colors) % dashes.length] ?? [] }
}

/** assignPaints gives each key a distinct paint. A key keeps its previous paint unless another of the keys has it. */
export function assignPaints(keys: readonly string[]): Map<string, Paint> {
  const used = new Set<number>()
  const unassigned: string[] = []
  for (const key of keys) {
    const index = indexByKey.get(key)
    if (index === undefined || used.has(index)) unassigned.push(key)
    else used.add(index)
  }
  let free = 0
  for (const key of unassigned) {
    while (used.has(free)) free++
    used.add(free)
    indexByKey.set(key, free)
  }
  return new Map(keys.map((key) => [key, paint(indexByKey.get(key) ?? 0)]))
}

/** Swatch is a short line in the given paint, for legends. */
export function Swatch({ paint }: { paint: Paint }) {
  return (
    <svg width="16" height="8" aria-hidden="true" style={{ flex: 'none', verticalAlign: 'middle' }}>
      <line
        x1="0"
        y1="4"
        x2="16"
        y2="4"
        stroke={paint.color}
        strokeWidth="2.5"
        strokeDasharray={paint.dash.map((d) => d / 1.5).join(' ')}
      />
    </svg>
  )
}
