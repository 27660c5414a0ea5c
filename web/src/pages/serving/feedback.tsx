import type { Schemas } from '../../api'
import { type DataColumn, DataTable, formatNumber, formatPercent, Notice } from '../../ui'
import { toNumber, versionName } from './format'
import { Classes, Comparison, History } from './quality'

type Version = Schemas['LiveVersion']

const metrics = [
  { key: 'accuracy', title: 'Accuracy', format: formatPercent },
  { key: 'auc', title: 'AUC', format: formatNumber },
  { key: 'log_loss', title: 'Log loss', format: formatNumber },
  { key: 'calibration', title: 'Calibration', format: formatNumber },
  { key: 'mae', title: 'MAE', format: formatNumber },
  { key: 'rmse', title: 'RMSE', format: formatNumber },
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
    figure(`Labeled records${suffix}`, (v) => v[part]?.records ?? 0, formatNumber),
    ...measured.map(({ key, title, format }) => figure(`${title}${suffix}`, (v) => v[part]?.[key], format)),
  ]
  const hasOlder = versions.some((v) => v.total?.records !== v.recent?.records)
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
      <div className="serving-tables">
        {feedback?.comparison && <Comparison comparison={feedback.comparison} />}
        {versions.length > 0 && (
          <div>
            {feedback?.comparison && <h3>Lifetime totals, which cover different records</h3>}
            <DataTable
              name="Live accuracy"
              rows={versions}
              columns={[
                { head: 'Version', cell: (v) => versionName(v, model) },
                ...(hasOlder ? [...period('total', '\nin total'), ...period('recent', '\nlast 24 h')] : period('total', '')),
                ...valueNames.map((value) => figure(`${value}\nmean`, (v) => v.values?.[value]?.mean, formatNumber)),
              ]}
            />
          </div>
        )}
        {!feedback?.comparison && <Classes versions={versions} model={model} />}
      </div>
      <History versions={versions} model={model} />
      {feedback && versions.length === 0 && <p>No feedback matches a prediction yet.</p>}
      {feedback?.notes?.map((note) => (
        <Notice key={note}>{note}</Notice>
      ))}
    </section>
  )
}
