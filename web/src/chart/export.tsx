import { get, type Schemas } from '../api'
import { ExportCSV } from '../ui'

/** pointsOf returns every logged point of a run's step, without the downsampling of the charts. */
async function pointsOf({ number, step }: Schemas['RunCurves']) {
  const points: Schemas['Point'][] = []
  for (let more = true; more;) {
    const page = await get('/runs/{run}/points', { run: String(number), step, after: points.at(-1)?.step })
    points.push(...(page.points ?? []))
    more = Boolean(page.more)
  }
  return points.map((point) => ({ run: number, ...point }))
}

/** ExportCurves downloads the metrics of runs, with a row for each training step. */
export function ExportCurves({ runs }: { runs: readonly Schemas['RunCurves'][] }) {
  const plotted = runs.filter((run) => !run.problem)
  const rows = async () => {
    const byRun = []
    for (const run of plotted) byRun.push(await pointsOf(run))
    const points = byRun.flat()
    const names = [...new Set(points.flatMap(({ values = {} }) => Object.keys(values)))].sort()
    const records = points.map(({ run, step = 0, time, values }) => [run, step, time, ...names.map((name) => values?.[name])])
    return [['run', 'step', 'time', ...names], ...records]
  }
  const command = `weir run metrics ${plotted.map((run) => run.number).join(' ')} -o csv`
  return plotted.length > 0 && <ExportCSV label="Export curves" file="curves.csv" title={command} rows={rows} />
}
