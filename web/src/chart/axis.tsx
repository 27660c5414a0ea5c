// The x axis of training curves: steps, epochs or elapsed time. The server knows only steps, so the others are derived here.
import type { Schemas } from '../api'
import { useParameter } from '../ui'
import { lowerBound } from './series'

type CurveSet = Schemas['RunCurves']

export type CurveAxis = 'step' | 'epoch' | 'time'

const epochsOf = (run: CurveSet) => run.curves?.find((curve) => curve.metric === 'epoch' && curve.steps?.length)

/** hasEpochs reports whether all runs with curves have logged their epoch, as Trainer and Lightning do. */
const hasEpochs = (runs: readonly CurveSet[]) => runs.some(epochsOf) && runs.every((run) => !run.curves?.length || epochsOf(run))

/** useCurveAxis returns the axis in the URL, or steps if the runs cannot be drawn on that one. */
export function useCurveAxis(runs: readonly CurveSet[]): [CurveAxis, (axis: string) => void] {
  const [chosen, choose] = useParameter('x', 'step')
  return [chosen === 'time' || (chosen === 'epoch' && hasEpochs(runs)) ? chosen : 'step', choose]
}

export function AxisChooser({ runs }: { runs: readonly CurveSet[] }) {
  const [axis, choose] = useCurveAxis(runs)
  return (
    <label>
      X axis
      <select value={axis} onChange={(event) => choose(event.target.value)}>
        <option value="step">Steps</option>
        <option value="epoch" disabled={!hasEpochs(runs)}>
          {hasEpochs(runs) ? 'Epochs' : 'Epochs (not logged)'}
        </option>
        <option value="time">Time</option>
      </select>
    </label>
  )
}

/** interpolate returns the piecewise linear function through some points, which is constant beyond them. */
function interpolate(x: readonly number[], y: readonly number[]): (at: number) => number {
  return (at) => {
    const after = Math.min(lowerBound(x, at), x.length - 1)
    const [x0, x1, y0, y1] = [x[after - 1], x[after], y[after - 1], y[after] ?? 0]
    if (x0 === undefined || x1 === undefined || y0 === undefined || at >= x1) return y1
    return y0 + ((y1 - y0) * (at - x0)) / (x1 - x0)
  }
}

/** epochScale converts steps to epochs. Lightning logs whole epochs from 0, so each of those ends at its last step. */
function epochScale(run: CurveSet): (step: number) => number {
  const steps = epochsOf(run)?.steps ?? []
  const epochs = (epochsOf(run)?.last_values ?? []).map(Number)
  const offset = epochs[0] === 0 && epochs.every(Number.isInteger) ? 1 : 0
  const ends = [...epochs.keys()].filter((i) => epochs[i] !== epochs[i + 1])
  return interpolate([0, ...ends.map((i) => steps[i] ?? 0)], [0, ...ends.map((i) => (epochs[i] ?? 0) + offset)])
}

/** clockOf returns the steps of a run's longest curve, and the milliseconds from its first point to each. */
function clockOf(run: CurveSet): [number[], number[]] {
  const [longest] = (run.curves ?? []).toSorted((a, b) => (b.steps?.length ?? 0) - (a.steps?.length ?? 0))
  const times = longest?.times ?? []
  const elapsed: number[] = []
  for (const time of times) elapsed.push(Math.max(elapsed.at(-1) ?? 0, time - (times[0] ?? 0))) // A clock may be set back.
  return [longest?.steps ?? [], elapsed]
}

const timeUnits = [
  { name: 'hours', ms: 3_600_000 },
  { name: 'minutes', ms: 60_000 },
]

/** scalesOf returns the name of an axis other than steps, and a function that converts the steps of each run. */
export function scalesOf(runs: readonly CurveSet[], axis: 'epoch' | 'time') {
  if (axis === 'epoch') return { name: 'epoch', scales: runs.map(epochScale) }
  const clocks = runs.map(clockOf)
  const longest = Math.max(0, ...clocks.map(([, elapsed]) => elapsed.at(-1) ?? 0))
  const unit = timeUnits.find(({ ms }) => longest >= 2 * ms) ?? { name: 'seconds', ms: 1000 }
  return {
    name: unit.name,
    scales: clocks.map(([steps, elapsed]) =>
      interpolate(
        steps,
        elapsed.map((ms) => ms / unit.ms),
      ),
    ),
  }
}
