import type { Schemas } from '../../api'
import { type DataColumn, DataTable, formatNumber, formatPercent, Notice } from '../../ui'
import { rounded, toNumber, versionName } from './format'
import { Comparison, History } from './quality'

type Version = Schemas['LiveVersion']

const metrics = [
  { key: 'accuracy', title: 'Accuracy', format: formatPercent },
  { key: 'auc', title: 'AUC', format: rounded },
  { key: 'mae', title: 'MAE', format: rounded },
  { key: 'rmse', title: 'RMSE', format: rounded },
] as const

/** Feedback shows each version's live accuracy, which the true labels that clients report determine. */
export function Feedback({ name, model, feedback }: { name: string; model?: string; feedback?: Schemas['LiveFeedback'] }) {
  const versions = feedback?.versions ?? []
  const figure = (
    head: string,
    value: (v: Version) => number | string | undefined,
    format: (value: number) => string,
  ): DataColumn<Version> => ({
    head,
    align: 'right',
    cell: (v) => (value(v) === undefined ? '–' : format(toNumber(value(v)))),
  })
  const measured = metrics.filter(({ key }) => versions.some((v) => v.total?.[key] !== undefined))
  const period = (part: 'total' | 'recent', suffix: string) => [
    figure(`Labeled records\n${suffix}`, (v) => v[part]?.records ?? 0, formatNumber),
    ...measured.map(({ key, title, format }) => figure(`${title}\n${suffix}`, (v) => v[part]?.[key], format)),
  ]
  const valueNames = [...new Set(versions.flatMap((v) => Object.keys(v.values ?? {})))].sort()
  return (
    <section aria-label="Live accuracy">
      <h2>Live accuracy</h2>
      {!feedback && (
        <p>
          Not measured: no feedback has arrived. Give each request an <code>id</code>, and later send the true label for that ID to{' '}
          <code>/v2/models/{name}/feedback</code>.
        </p>
      )}
      {feedback?.comparison && <Comparison comparison={feedback.comparison} />}
      {versions.length > 0 && (
        <DataTable
          name="Live accuracy"
          rows={versions}
          columns={[
            { head: 'Version', cell: (v) => versionName(v, model) },
            ...period('total', 'in total'),
            ...period('recent', 'last 24 h'),
            ...valueNames.map((value) => figure(`${value}\nmean`, (v) => v.values?.[value]?.mean, rounded)),
          ]}
        />
      )}
      <History versions={versions} model={model} />
      {feedback && versions.length === 0 && <p>No feedback matches a prediction yet.</p>}
      {feedback?.notes?.map((note) => (
        <Notice key={note}>{note}</Notice>
      ))}
    </section>
  )
}
