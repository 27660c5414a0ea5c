import { useQueries, useQueryClient } from '@tanstack/react-query'
import { useDeferredValue } from 'react'
import { Link } from 'wouter'
import { get, prefetch, type Schemas, useGet } from '../../api'
import { Button, type Column, Empty, formatPercent, Page, QueryView, StateMark, Table, useParameter } from '../../ui'
import { Attention } from './attention'
import { rateOf, worstOf } from './figures'
import { driftLabel, type Finding, findingsOf, type Records } from './findings'
import { milliseconds, perSecond } from './format'
import './serving.css'
import { isLoading, stateOf } from './state'

type DeploymentSummary = Schemas['ShowDeploymentResponse']

interface Row extends DeploymentSummary {
  records?: Records
  findings: Finding[]
}

/** In a longer list, only the deployments with traffic are checked for drift, because each check is a request to a gateway. */
const maxIdleChecked = 20
const maxFindings = 8

/** statusOf returns a deployment's summary without its name, or the traffic split of its rollout. */
function statusOf({ summary = '', deployment, trial, versions: [current, candidate] = [] }: Row): string {
  if (trial && candidate) {
    const share = formatPercent(Number(candidate.share ?? 0))
    return `Version ${current?.version}; ${share} ${candidate.shadow ? 'mirrored to' : 'to'} version ${candidate.version}.`
  }
  const prefix = `${deployment?.name} is `
  return summary.startsWith(prefix) ? summary.charAt(prefix.length).toUpperCase() + summary.slice(prefix.length + 1) : summary
}

function Mark({ row }: { row: Row }) {
  const state = row.findings[0]?.state ?? stateOf(row)
  return <StateMark state={state} title={row.findings[0]?.text ?? stateTitles[state]} />
}

const columns: Column<Row>[] = [
  { key: 'state', head: '', width: '16px', cell: (d) => <Mark row={d} /> },
  {
    key: 'name',
    head: 'Name',
    width: 'minmax(110px, 1fr)',
    cell: (d) => <Link href={`/serving/${encodeURIComponent(d.deployment?.name ?? '')}`}>{d.deployment?.name}</Link>,
  },
  { key: 'how', narrow: 2, head: 'Status', width: 'minmax(120px, 4fr)', cell: (d) => <span title={d.summary}>{statusOf(d)}</span> },
  {
    key: 'drift',
    narrow: 2,
    head: 'Drift',
    width: '104px',
    cell: ({ records }) =>
      records && (
        <span className="serving-status" data-drift={records.drift === 'drift'}>
          {driftLabel(records)}
        </span>
      ),
  },
  { key: 'rate', narrow: 1, head: 'Requests/s', align: 'right', width: '76px', cell: (d) => perSecond(rateOf(d)) },
  {
    key: 'failed',
    narrow: false,
    head: 'Errors',
    align: 'right',
    width: '56px',
    cell: (d) => (rateOf(d) > 0 ? formatPercent(worstOf(d, 'failed', 'refused')) : ''),
  },
  {
    key: 'rejected',
    narrow: false,
    head: '4xx',
    align: 'right',
    width: '56px',
    cell: (d) => (rateOf(d) > 0 ? formatPercent(worstOf(d, 'rejected')) : ''),
  },
  {
    key: 'p99',
    narrow: false,
    head: 'p99 latency',
    align: 'right',
    width: '80px',
    cell: (d) => (rateOf(d) > 0 ? milliseconds(worstOf(d, 'p99_seconds')) : ''),
  },
]

const stateTitles: Record<string, string> = { running: 'rollout in progress', succeeded: 'serving' }

/** Deployments lists the deployments, 100 per page. */
export function Deployments() {
  const client = useQueryClient()
  const [name, setName] = useParameter('name')
  const [after, setAfter] = useParameter('after')
  const search = useDeferredValue(name)
  const query = useGet('/deployments', { shown: true, limit: 100, name: search || undefined, after: after || undefined }, { pollMs: 5000 })
  const deployments = query.data?.shown ?? []
  const total = query.data?.total ?? 0
  const records = useQueries({
    queries: deployments.map((d) => {
      const parameters = { name: d.deployment?.name ?? '' }
      return {
        queryKey: ['/deployments/{name}/records', parameters],
        queryFn: ({ signal }: { signal: AbortSignal }) => get('/deployments/{name}/records', parameters, signal),
        enabled: deployments.length <= maxIdleChecked || rateOf(d) > 0,
        refetchInterval: 30_000,
      }
    }),
    combine: (results) => results.map(({ data }) => data),
  })
  const urgency = (row: Row) => ['running', 'warning', 'failed'].indexOf(row.findings[0]?.state ?? stateOf(row))
  const rows = deployments
    .map((d, i): Row => ({ ...d, records: records[i], findings: findingsOf(d, records[i]) }))
    .sort((a, b) => urgency(b) - urgency(a))
  const findings = rows.flatMap((row) => row.findings.slice(0, 1).map((finding) => ({ ...finding, deployment: row.deployment?.name })))
  return (
    <Page title="Serving" sentence={query.data && total > 0 && summarize(deployments, total)}>
      <QueryView query={query}>
        {() =>
          total === 0 && !search ? (
            <Empty command="weir deploy MODEL@latest">
              No deployments yet. A deployment serves a model version at a named endpoint. Create one with a <code>deploy</code> step in a
              workflow, or with the CLI:
            </Empty>
          ) : (
            <>
              <Attention findings={findings.slice(0, maxFindings)} />
              {(total > 100 || search) && (
                <input
                  className="serving-search"
                  type="search"
                  placeholder="Exact deployment name"
                  aria-label="Deployment name"
                  value={name}
                  onChange={(event) => setName(event.target.value.trim())}
                />
              )}
              {deployments.length === 0 && (
                <Empty>
                  No deployment named “{search}”. <Button onClick={() => setName('')}>Clear search</Button>
                </Empty>
              )}
              <Table
                name="Deployments"
                rows={rows}
                columns={columns}
                rowKey={(d) => d.deployment?.name ?? ''}
                href={(d) => `/serving/${encodeURIComponent(d.deployment?.name ?? '')}`}
                onHover={(d) => prefetch(client, '/deployments/{name}/summary', { name: d.deployment?.name ?? '' })}
              />
              {total > 100 && (
                <p className="serving-pages">
                  {after && <Button onClick={() => setAfter('')}>First page</Button>}
                  {deployments.length === 100 && (
                    <Button onClick={() => setAfter(deployments.at(-1)?.deployment?.name ?? '')}>Next page</Button>
                  )}
                </p>
              )}
            </>
          )
        }
      </QueryView>
    </Page>
  )
}

function summarize(deployments: DeploymentSummary[], total: number): string {
  const unavailable = deployments.filter((d) => stateOf(d) === 'failed').map((d) => d.deployment?.name)
  const rollingOut = deployments.filter((d) => d.deployment?.trial).map((d) => d.deployment?.name)
  const loading = deployments.filter((d) => isLoading(d.deployment)).map((d) => d.deployment?.name)
  const rate = deployments.reduce((sum, d) => sum + rateOf(d), 0)
  const abbreviate = (names: (string | undefined)[]) =>
    names.slice(0, 3).join(', ') + (names.length > 3 ? ` and ${names.length - 3} more` : '')
  const parts: string[] = []
  if (unavailable.length > 0) parts.push(`${abbreviate(unavailable)} ${unavailable.length === 1 ? 'is' : 'are'} unavailable.`)
  if (loading.length > 0) parts.push(`${abbreviate(loading)} ${loading.length === 1 ? 'is' : 'are'} loading.`)
  if (parts.length === 0)
    parts.push(total === 1 ? '1 deployment is serving.' : `${total === 2 ? 'Both' : `All ${total}`} deployments are serving.`)
  if (rollingOut.length > 0) parts.push(`Rollout in progress for ${abbreviate(rollingOut)}.`)
  parts.push(rate > 0 ? `Throughput: ${perSecond(rate)} requests/s.` : 'No traffic in the last minute.')
  return parts.join(' ')
}
