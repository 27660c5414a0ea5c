import { useState } from 'react'
import { post } from '../../api'
import { AxisChooser, assignPaints, ExportCurves, MetricCurves, Swatch, useCurveAxis, useCurves } from '../../chart'
import { Button, Command, Dialog, Menu, Notice, useParameter } from '../../ui'
import { copy } from '../../ui/command'
import type { Row } from './list'

const smoothing = 0.02
/** The limit of the API. */
const maxPlotted = 200

interface Props {
  runs: string[]
  rows: readonly (Row | undefined)[]
  onCompare: () => void
  onClear: () => void
}

/** useBulkAction applies an action to runs sequentially and collects the errors. start reports whether all succeeded. */
function useBulkAction(action: (run: string) => Promise<unknown>) {
  const [busy, setBusy] = useState(false)
  const [error, setError] = useState('')
  const start = async (runs: string[]) => {
    setBusy(true)
    setError('')
    const failed: string[] = []
    for (const run of runs) await action(run).catch((error: Error) => failed.push(`run ${run}: ${error.message}`))
    setBusy(false)
    setError(failed.join('\n'))
    return failed.length === 0
  }
  return { busy, error, start }
}

/** Selection shows the curves of the selected runs and the bulk actions for them. */
export default function Selection({ runs, rows, onCompare, onClear }: Props) {
  const [tagging, setTagging] = useState(false)
  const active = runs.filter((number) => {
    const run = rows.find((row) => String(row?.run.number) === number)?.run
    return run && !run.ended_at
  })
  const cancel = useBulkAction((run) => post('/runs/{run}/cancel', { run }))
  const paints = assignPaints(runs)
  const commands = [`weir run compare ${runs.join(' ')}`, `weir run metrics ${runs.join(' ')}`, `weir run cancel ${runs.join(' ')}`]
  return (
    <>
      <header>
        <span className="runs-legend">
          {runs.slice(0, 12).map((run) => {
            const paint = paints.get(run)
            return (
              <span key={run}>
                {paint && <Swatch paint={paint} />} {run}
              </span>
            )
          })}
          {runs.length > 12 && <span className="faint">and {runs.length - 12} more</span>}
        </span>
        {runs.length > 1 && (
          <Button kind="full" onClick={onCompare} title={commands[0]}>
            Compare
          </Button>
        )}
        {active.length > 0 && (
          <Button busy={cancel.busy && 'Canceling…'} onClick={() => cancel.start(active)} title={`weir run cancel ${active.join(' ')}`}>
            {active.length === 1 ? 'Cancel run' : `Cancel ${active.length} runs`}
          </Button>
        )}
        <Button onClick={() => setTagging(true)}>Add tag</Button>
        <Menu label="⋯" name="Copy CLI command" items={commands.map((line) => ({ label: line, onClick: () => void copy(line) }))} />
        <Button kind="quiet" onClick={onClear}>
          Clear
        </Button>
      </header>
      {cancel.error && <Notice kind="error">{cancel.error}</Notice>}
      <SelectedCurves runs={runs} />
      {tagging && <Tag runs={runs} onClose={() => setTagging(false)} />}
    </>
  )
}

/** SelectedCurves plots a metric of the runs, by default the loss, and one more score if there is space. */
function SelectedCurves({ runs }: { runs: string[] }) {
  const [chosen, choose] = useParameter('metric')
  const { data, error } = useCurves({ runs: runs.slice(0, maxPlotted), smoothing, width: 400 })
  const found = data?.runs ?? []
  const [axis] = useCurveAxis(found)
  if (!data) return error && <Notice kind="error">{error.message}</Notice>
  const curves = found.flatMap((run) => run.curves ?? []).filter(({ steps = [] }) => steps.length > 1)
  const names = [...new Set(curves.map(({ metric = '' }) => metric))]
  const first = names.includes(chosen) ? chosen : names[0]
  if (first === undefined) return <p className="runs-no-curves faint">The selected runs have no curves.</p>
  const second = curves.find(({ metric, score }) => score && metric !== first)?.metric
  return (
    <>
      <div className="chart-tools">
        <label>
          Metric
          <select value={first} onChange={(event) => choose(event.target.value)}>
            {names.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <AxisChooser runs={found} />
        <ExportCurves runs={found} />
      </div>
      {[first, ...(second ? [second] : [])].map((metric) => (
        <MetricCurves key={metric} runs={found} metric={metric} axis={axis} height={160} legend={false} />
      ))}
    </>
  )
}

function Tag({ runs, onClose }: { runs: string[]; onClose: () => void }) {
  const [text, setText] = useState('')
  const [, name = '', value = ''] = /^([^=]+)=(.*)$/.exec(text) ?? []
  const tag = useBulkAction((run) => post('/runs/{run}/labels', { run }, { tags: { [name.trim()]: value.trim() } }))
  return (
    <Dialog title={runs.length === 1 ? `Tag run ${runs[0]}` : `Tag ${runs.length} runs`} onClose={onClose}>
      <form
        onSubmit={async (event) => {
          event.preventDefault()
          if (await tag.start(runs)) onClose()
        }}
      >
        <input
          className="field"
          type="text"
          aria-label="Tag (name=value)"
          placeholder="team=ads"
          autoFocus
          value={text}
          onChange={(event) => setText(event.target.value)}
        />
        {tag.error && <Notice kind="error">{tag.error}</Notice>}
        <p className="dialog-actions">
          <Command line={`weir run tag ${runs[0]} ${text || 'name=value'}`} />
          <Button kind="full" submit disabled={!name} busy={tag.busy && 'Saving…'}>
            Add tag
          </Button>
        </p>
      </form>
    </Dialog>
  )
}
