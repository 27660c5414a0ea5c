import type { Schemas } from '../../api'
import { DataTable, formatNumber, Notice } from '../../ui'
import { toNumber } from './format'

const counts = [
  ['records', 'Labeled records'],
  ['unlabeled_records', 'Records left out without feedback'],
  ['open_requests', 'Requests with an open window'],
  ['requests_without_id', 'Requests without an ID'],
  ['repeated_requests', 'Repeated requests'],
  ['conflicting_requests', 'Requests repeated with other records'],
  ['lost_requests', 'Lost requests'],
  ['damaged_segments', 'Damaged journal segments'],
  ['matched', 'Matched feedback'],
  ['pending', 'Pending feedback'],
  ['late', 'Late feedback'],
  ['duplicate', 'Duplicate feedback'],
  ['malformed', 'Malformed feedback'],
  ['unmatched', 'Unmatched feedback'],
  ['rejected', 'Rejected feedback requests'],
] as const

/** Labels shows how a deployment's logged requests and their feedback have become training data. */
export function Labels({ name, status }: { name: string; status?: Schemas['LabelStatus'] }) {
  if (!status) return null
  const rows = counts.map(([key, title]) => ({ title, count: toNumber(status[key] ?? 0) })).filter((row, i) => i === 0 || row.count > 0)
  return (
    <section aria-label="Training data">
      <h2>Training data</h2>
      <p>
        Train on the labeled records with <code>data: deployment:{name}</code>.
      </p>
      <DataTable
        name="Training data"
        rows={rows}
        columns={[
          { head: 'Outcome', cell: (row) => row.title },
          { head: 'Count', align: 'right', cell: (row) => formatNumber(row.count) },
        ]}
      />
      {status.problem && <Notice>{status.problem}</Notice>}
    </section>
  )
}
