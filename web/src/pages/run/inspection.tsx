// The result of a run that examines a training step: the verdict, the ranked records and tensors, and the way to a fork.
import { useState } from 'react'
import { useGet } from '../../api'
import { Button, type DataColumn, DataTable, Figure, Notice, Skeleton } from '../../ui'
import { ForkAction, type Job, jobOf } from './fork'
import type { Run } from './types'

/** A number that is not finite is the string "NaN" or "Inf". */
type Measure = number | string

interface Measures {
  loss?: Measure
  gradient_norm?: Measure
}

interface RankedRecord extends Measures {
  /** The position in the training set, from 1. A custom loop has index instead, which refers to its own dataset. */
  record?: number
  index?: number
  file?: string
  line?: number
  /** What line counts, if the format has no lines. */
  unit?: string
  replica?: number
  stands_out?: boolean
  /** The first training step that used the record, if it stands out and that is an earlier one. */
  first_step?: number
}

/** Inspection is the output "inspection". Its lists are ranked, worst first. */
interface Inspection {
  step: number
  verdict: string
  records?: RankedRecord[] | null
  replicas?: (Measures & { replica: number; batch?: number })[] | null
  tensors?: (Measures & { name: string })[] | null
}

/** The number of rows of a ranking that are shown at first. */
const firstRows = 8

/** InspectionResult renders nothing until the run has its output. */
export function InspectionResult({ run }: { run: Run }) {
  const step = run.fork?.step ?? ''
  const outputs = run.steps?.find((item) => item.name === step)?.outputs as { inspection?: object } | undefined
  const isStored = JSON.stringify(outputs?.inspection ?? {}).includes('{"$object":') // A large value is only referenced.
  const stored = useGet('/runs/{run}/files/{output}', { run: String(run.number), output: `${step}.inspection` }, { enabled: isStored })
  const inspection = (isStored ? stored.data : outputs?.inspection) as Inspection | undefined
  if (inspection) return <Rankings job={jobOf(run, step)} inspection={inspection} />
  if (stored.error) return <Notice kind="error">{stored.error.message}</Notice>
  return isStored ? <Skeleton /> : null
}

function Rankings({ job, inspection }: { job: Job; inspection: Inspection }) {
  const records = inspection.records ?? []
  const [chosen, setChosen] = useState(() => [...new Set(records.flatMap((r) => (r.stands_out && r.record ? [r.record] : [])))])
  // A fork must begin before any step has trained on the chosen records.
  const firstUses = records.flatMap((r) => (r.record && r.first_step && chosen.includes(r.record) ? [r.first_step] : []))
  const choice = ({ record }: RankedRecord) =>
    record && (
      <input
        type="checkbox"
        aria-label={`Skip record ${record}`}
        checked={chosen.includes(record)}
        onChange={(event) => setChosen(event.target.checked ? [...chosen, record] : chosen.filter((other) => other !== record))}
      />
    )
  const recordColumns: DataColumn<RankedRecord>[] = [
    { head: 'Skip', cell: (r) => (job.customLoop ? undefined : choice(r)) },
    { head: 'Record', align: 'right', cell: (r) => r.record },
    { head: 'Dataset index', align: 'right', cell: (r) => r.index },
    { head: 'File', cell: (r) => r.file },
    { head: records.some((r) => r.unit === 'row') ? 'Row' : 'Line', align: 'right', cell: (r) => r.line },
    { head: 'Replica', align: 'right', cell: (r) => r.replica },
    ...measureColumns,
  ]
  return (
    <section className="run-inspection" aria-label={`Records of step ${inspection.step}`}>
      <p className="run-sentence">{inspection.verdict}</p>
      <div className="run-rankings">
        <Ranking name="Records" rows={records} columns={recordColumns} />
        {records.every((r) => r.loss === undefined) && (
          <Ranking
            name="Replicas"
            rows={inspection.replicas ?? []}
            columns={[
              { head: 'Replica', cell: (r) => r.replica },
              { head: 'Batch', align: 'right', cell: (r) => r.batch },
              ...measureColumns,
            ]}
          />
        )}
        <Ranking
          name="Tensors"
          rows={(inspection.tensors ?? []).filter((t) => t.gradient_norm !== undefined)}
          columns={[{ head: 'Tensor', cell: (t) => t.name }, ...measureColumns]}
        />
      </div>
      <div className="run-advice">
        <ForkAction job={job} first={Math.min(inspection.step, ...firstUses)} records={chosen} />
      </div>
    </section>
  )
}

const measure = (value?: Measure) =>
  typeof value === 'number' ? <Figure value={value} /> : value && <strong className="run-not-finite">{value}</strong>

const measureColumns: DataColumn<Measures>[] = [
  { head: 'Loss', align: 'right', cell: (row) => measure(row.loss) },
  { head: 'Gradient norm', align: 'right', cell: (row) => measure(row.gradient_norm) },
]

/** Ranking shows the first rows of a list, and more on request. It omits the columns that have no values. */
function Ranking<Row>({ name, rows, columns }: { name: string; rows: readonly Row[]; columns: DataColumn<Row>[] }) {
  const [limit, setLimit] = useState(firstRows)
  if (rows.length === 0) return null
  const shown = rows.slice(0, limit)
  return (
    <div>
      <DataTable name={name} rows={shown} columns={columns.filter(({ cell }) => shown.some((row) => cell(row) !== undefined))} />
      {rows.length > limit && (
        <Button kind="quiet" onClick={() => setLimit(limit + 200)}>
          Show more {name.toLowerCase()}
        </Button>
      )}
    </div>
  )
}
