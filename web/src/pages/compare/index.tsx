// The run comparison page: the ranking, the parameters that explain it, and the training curves.
import { useMemo, useState } from 'react'
import { useSearchParams } from 'wouter'
import { type ApiResponse, useGet } from '../../api'
import { AxisChooser, type CurveSet, ExportCurves, MetricCurves, ParallelCoordinates, useCurveAxis, useCurves, useZoom } from '../../chart'
import { Command, Empty, ExportCSV, Notice, Page, QueryView, useParameter } from '../../ui'
import { Importance } from './importance'
import { axesOf, type Comparison, lastPart, orderOf, tableOf } from './order'
import { Ranking } from './ranking'
import { SideBySide } from './sidebyside'
import './compare.css'

/** Up to this many runs are shown as columns. More are shown as rows. */
const maxSideBySide = 6
/** In a large comparison, only this many of the best runs are drawn in color. */
const maxColoredRuns = 8
/** The curves to plot if the ranking metric has none. Trees log only their loss on the validation set. */
const validationLosses = ['validation_log_loss', 'validation_rmse']

export default function ComparePage() {
  const [parameters] = useSearchParams()
  const requested = (parameters.get('runs') ?? '').split(',').filter(Boolean)
  const [metric, setMetric] = useParameter('metric')
  const [best] = useParameter('best')
  const query = useGet('/compare', { runs: requested, metric, best }, { enabled: requested.length > 0 })
  const command = `weir run compare ${requested.length ? requested.join(' ') : '12 14'}`
  if (requested.length === 0)
    return (
      <Page title="Compare runs">
        <Empty command={command}>
          Select runs on the Runs page, then click Compare or press <kbd>c</kbd>. To compare all runs of a sweep, use its parent run.
        </Empty>
      </Page>
    )
  const data = query.data
  const count = data?.runs?.length ?? requested.length
  return (
    <Page
      title={count === 1 ? 'Compare runs' : `Compare ${count} runs`}
      sentence={data && <Verdict comparison={data} />}
      actions={data && <ExportCSV label="Export table" file="comparison.csv" rows={async () => tableOf(data)} />}
    >
      <QueryView query={query}>{(found) => <ComparisonView comparison={found} metric={metric} onMetric={setMetric} />}</QueryView>
      <Command line={[command, metric && `--metric ${metric}`, best && `--best ${best}`].filter(Boolean).join(' ')} />
    </Page>
  )
}

function Verdict({ comparison }: { comparison: ApiResponse<'/compare'> }) {
  return (
    <>
      {comparison.warnings?.map((warning) => (
        <Notice key={warning} kind="error">
          <b>{warning}.</b>
        </Notice>
      ))}
      {comparison.sentence}
    </>
  )
}

function ComparisonView({ comparison, metric, onMetric }: { comparison: Comparison; metric: string; onMetric: (metric: string) => void }) {
  const [brushed, setBrushed] = useState<string[]>()
  const [brushes, setBrushes] = useParameter('through')
  const [best, setBest] = useParameter('best')
  const [hovered, setHovered] = useState<string>()
  const order = useMemo(() => orderOf(comparison), [comparison])
  const axes = useMemo(() => axesOf(comparison), [comparison])
  const runs = comparison.runs ?? []
  const keys = useMemo(() => runs.map((run) => String(run.number)), [runs])
  const lines = useMemo(() => keys.map((key) => ({ key, name: `run ${key}` })), [keys])
  const filtered = useMemo(() => {
    const matching = brushed && new Set(brushed)
    return order.filter((index) => !matching || matching.has(keys[index] ?? ''))
  }, [order, brushed, keys])
  const many = runs.length > maxSideBySide
  const main = comparison.metrics?.find((m) => m.name === comparison.metric)
  const showGoal = Boolean(main?.direction_unknown || best)
  return (
    <>
      {((comparison.metrics ?? []).length > 1 || showGoal) && (
        <div className="chart-tools">
          <label>
            Rank by
            <select value={metric || comparison.metric} onChange={(event) => onMetric(event.target.value)}>
              {!comparison.metric && <option value="">Select a metric</option>}
              {comparison.metrics?.map((m) => (
                <option key={m.name}>{m.name}</option>
              ))}
            </select>
          </label>
          {showGoal && (
            <label>
              Goal
              <select value={best} onChange={(event) => setBest(event.target.value)}>
                <option value="">Not set</option>
                <option value="highest">Maximize</option>
                <option value="lowest">Minimize</option>
              </select>
            </label>
          )}
        </div>
      )}
      {many && <Importance comparison={comparison} />}
      {many && axes.length > 2 && (
        <ParallelCoordinates
          lines={lines}
          axes={axes}
          lowerIsBetter={main?.lower_is_better}
          onBrush={setBrushed}
          brushed={brushes}
          onBrushed={setBrushes}
        />
      )}
      <TrainingCurves
        runs={filtered.map((index) => keys[index] ?? '')}
        all={keys}
        metric={comparison.metric ?? ''}
        many={many}
        hovered={hovered}
      />
      {many ? (
        <Ranking comparison={comparison} order={filtered} onHover={(run) => setHovered(run)} />
      ) : (
        <SideBySide comparison={comparison} />
      )}
    </>
  )
}

/**
 * TrainingCurves plots the loss, and the ranking metric or else the validation loss. runs is sorted best first.
 */
function TrainingCurves({
  runs,
  all,
  metric,
  many,
  hovered,
}: {
  runs: string[]
  all: string[]
  metric: string
  many: boolean
  hovered?: string
}) {
  const [zoom, setZoom] = useZoom()
  const name = lastPart(metric)
  const metrics = [...new Set(['loss', `validation_${name}`, name, ...validationLosses])].filter((item) => item && item !== 'validation_')
  const { data } = useCurves({ runs: all.slice(0, 200), metrics: [...metrics, 'epoch'], zoom, smoothing: 0.01, width: 600 })
  const found = useMemo(() => {
    const index = new Map(runs.map((run, i) => [run, i]))
    const at = (run: CurveSet) => index.get(String(run.number)) ?? -1
    return (data?.runs ?? []).filter((run) => at(run) >= 0).sort((a, b) => at(a) - at(b))
  }, [data, runs])
  const [axis] = useCurveAxis(found)
  const colored = useMemo(() => (many ? runs.slice(0, maxColoredRuns) : runs), [many, runs])
  const logged = metrics.filter((item) => data?.runs?.some((run) => run.curves?.some((curve) => curve.metric === item)))
  if (data && logged.length === 0) return null
  return (
    <>
      <div className="chart-tools">
        <AxisChooser runs={found} />
        <ExportCurves runs={found} />
      </div>
      <div className="compare-curves" aria-busy={!data}>
        {!data && <div className="compare-placeholder" />}
        {logged.slice(0, 2).map((item) => (
          <MetricCurves
            key={item}
            runs={found}
            metric={item}
            axis={axis}
            colored={colored}
            zoom={zoom}
            onZoom={setZoom}
            hovered={hovered}
          />
        ))}
      </div>
    </>
  )
}
