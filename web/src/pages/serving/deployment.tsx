import { useState } from 'react'
import { Link } from 'wouter'
import { type Schemas, useGet } from '../../api'
import { Button, Command, type DataColumn, DataTable, formatPercent, Menu, Page, QueryView, Time } from '../../ui'
import { ActionButton } from './action'
import { Attention } from './attention'
import { DeployDialog } from './deploy'
import { RemoveDialog, ScaleDialog } from './dialogs'
import { Drift } from './drift'
import { Feedback } from './feedback'
import { Figures } from './figures'
import { findingsOf } from './findings'
import { eventName, toNumber } from './format'
import { Labels } from './labels'
import { TrafficCharts } from './traffic'
import './serving.css'
import { Rollout } from './rollout'

type Note = Schemas['DeploymentNote']

/** Deployment is the page of one deployment: its status, rollout, traffic, live accuracy, data drift, history and endpoints. */
export function Deployment({ name }: { name: string }) {
  const query = useGet('/deployments/{name}/summary', { name }, { pollMs: 2000 })
  const signature = useGet('/models/{model}/signature', { model: name })
  const records = useGet('/deployments/{name}/records', { name }, { pollMs: 15_000 })
  const [open, setOpen] = useState<'deploy' | 'scale' | 'remove'>()
  const d = query.data?.deployment
  const notes = d?.notes ?? []
  const before = d?.trial ? undefined : d?.earlier?.at(-1)
  const replicas = d?.least_replicas === d?.most_replicas ? String(d?.replicas ?? 1) : `${d?.least_replicas}..${d?.most_replicas}`
  const log = toNumber(d?.settings?.log)
  return (
    <Page
      title={name}
      sentence={query.data?.summary}
      actions={
        <>
          <Button
            kind={d?.trial ? 'plain' : 'full'}
            onClick={() => setOpen('deploy')}
            title={`weir deploy ${d?.model ?? name}@latest --name ${name}`}
          >
            Deploy another version
          </Button>
          <Menu
            items={[
              { label: 'Scale…', onClick: () => setOpen('scale'), title: `weir deployment scale ${name} 2` },
              { label: 'Delete…', onClick: () => setOpen('remove'), title: `weir deployment rm ${name}` },
            ]}
          />
        </>
      }
    >
      <QueryView query={query}>
        {(summary) => (
          <>
            <Attention findings={findingsOf(summary, records.data)} />
            <Figures summary={summary} records={records.data} />
            {d?.shards ? <p className="faint">Each replica divides the embedding table among {d.shards} shards.</p> : null}
            <Rollout summary={summary} />
            {before && (
              <ActionButton
                deployment={name}
                action="rollback"
                label={`Roll back to ${before.model === d?.model ? '' : `${before.model} `}version ${before.version}`}
                busy="Rolling back…"
                command={`weir deployment rollback ${name}`}
              />
            )}
            <Drift name={name} query={records} muted={d?.settings?.drift?.mute ?? []} />
            <TrafficCharts name={name} command={signature.data?.curl} notes={notes} />
            <Feedback name={name} model={d?.model} feedback={summary.feedback} />
            <Labels name={name} status={summary.labels} />
            <section aria-label="History">
              <h2>History</h2>
              <DataTable name="History" rows={notes.toReversed()} columns={columns} />
            </section>
            <section aria-label="Endpoints">
              <h2>Endpoints</h2>
              <p>
                {plural(d?.replicas ?? 0, 'replica', 'replicas')} of{' '}
                <Link href={`/models/${encodeURIComponent(d?.model ?? '')}`}>{d?.model}</Link>
                {d?.least_replicas !== d?.most_replicas && ` (autoscaling from ${d?.least_replicas} to ${d?.most_replicas})`}. Send JSON
                records to any of these URLs:
              </p>
              {baseURLs(d).map((url) => (
                <p key={url}>
                  <Command line={`${url}/v2/models/${name}/predict`} />
                </p>
              ))}
              <p>
                For tensors in the Open Inference Protocol, replace <code>/predict</code> with <code>/infer</code>. See the{' '}
                <a href={`/api/v1/endpoints/${encodeURIComponent(name)}/docs`}>API reference</a>, or generate a client from the{' '}
                <a href={`/api/v1/endpoints/${encodeURIComponent(name)}/openapi.json`}>OpenAPI document</a>.
              </p>
              <p>{log > 0 ? `The request log records ${formatPercent(log)} of requests.` : 'Request logging is off.'}</p>
            </section>
          </>
        )}
      </QueryView>
      {open === 'deploy' && <DeployDialog name={name} model={d?.model ?? name} current={d?.version} onClose={() => setOpen(undefined)} />}
      {open === 'scale' && <ScaleDialog name={name} current={replicas} onClose={() => setOpen(undefined)} />}
      {open === 'remove' && <RemoveDialog name={name} onClose={() => setOpen(undefined)} />}
    </Page>
  )
}

const plural = (n: number, singular: string, pluralForm: string) => (n === 1 ? `1 ${singular}` : `${n} ${pluralForm}`)

const detailsOf = (note: Note) => note.text?.replace(/^promoted\b/, 'promoted from candidate')

const columns: DataColumn<Note>[] = [
  { head: 'Time', cell: (note) => <Time at={note.time} /> },
  { head: 'Version', align: 'right', cell: (note) => note.version },
  { head: 'Event', cell: (note) => eventName(note.what) },
  { head: 'Initiated by', cell: (note) => (note.run ? <Link href={`/runs/${note.run}`}>run {note.run}</Link> : note.user || '–') },
  { head: 'Details', cell: detailsOf, wraps: true },
]

/** Returns the URLs at which clients reach a deployment's gateways. */
function baseURLs(d?: { url?: string; addresses?: string[]; closed?: boolean }): string[] {
  if (d?.url) return [d.url]
  return d?.addresses?.map((address) => `${d.closed && !address.startsWith('127.') ? 'https' : 'http'}://${address}`) ?? []
}
