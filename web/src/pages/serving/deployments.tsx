import { useQueryClient } from '@tanstack/react-query'
import { useDeferredValue } from 'react'
import { Link } from 'wouter'
import { prefetch, type Schemas, useGet } from '../../api'
import { Button, type Column, Empty, formatPercent, Page, QueryView, StateMark, Table, useParameter } from '../../ui'
import { milliseconds, perSecond, toNumber } from './format'
import './serving.css'
import { stateOf } from './state'

type DeploymentSummary = Schemas['ShowDeploymentResponse']

const rateOf = (d: DeploymentSummary) =>
  (d.versions ?? []).filter((v) => !v.shadow).reduce((sum, v) => sum + toNumber(v.requests_per_second), 0)
const worstOf = (d: DeploymentSummary, field: 'failed' | 'rejected' | 'p99_seconds') =>
  Math.max(0, ...(d.versions ?? []).map((v) => toNumber(v[field])))

const columns: Column<DeploymentSummary>[] = [
  { key: 'state', head: '', width: '16px', cell: (d) => <StateMark state={stateOf(d)} title={stateTitles[stateOf(d)]} /> },
  {
    key: 'name',
    head: 'Name',
    width: 'minmax(90px, 1fr)',
    cell: (d) => <Link href={`/serving/${encodeURIComponent(d.deployment?.name ?? '')}`}>{d.deployment?.name}</Link>,
  },
  { key: 'how', narrow: 2, head: 'Status', width: 'minmax(120px, 5fr)', cell: (d) => <span title={d.summary}>{d.summary}</span> },
  { key: 'rate', narrow: 1, head: 'Requests/s', align: 'right', width: '76px', cell: (d) => perSecond(rateOf(d)) },
  {
    key: 'failed',
    narrow: false,
    head: 'Errors',
    align: 'right',
    width: '56px',
    cell: (d) => (rateOf(d) > 0 ? formatPercent(worstOf(d, 'failed')) : ''),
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

const stateTitles: Record<string, string> = { running: 'rollout in progress', succeeded: 'serving', failed: 'unavailable' }

/** Deployments lists the deployments, 100 per page. */
export function Deployments() {
  const client = useQueryClient()
  const [name, setName] = useParameter('name')
  const [after, setAfter] = useParameter('after')
  const search = useDeferredValue(name)
  const query = useGet('/deployments', { shown: true, limit: 100, name: search || undefined, after: after || undefined }, { pollMs: 5000 })
  const deployments = query.data?.shown ?? []
  const total = query.data?.total ?? 0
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
                rows={deployments}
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
  const rate = deployments.reduce((sum, d) => sum + rateOf(d), 0)
  const abbreviate = (names: (string | undefined)[]) =>
    names.slice(0, 3).join(', ') + (names.length > 3 ? ` and ${names.length - 3} more` : '')
  const parts = [
    unavailable.length > 0
      ? `${abbreviate(unavailable)} ${unavailable.length === 1 ? 'is' : 'are'} unavailable.`
      : total === 1
        ? '1 deployment is serving.'
        : total === 2
          ? 'Both deployments are serving.'
          : `All ${total} deployments are serving.`,
  ]
  if (rollingOut.length > 0) parts.push(`Rollout in progress for ${abbreviate(rollingOut)}.`)
  parts.push(rate > 0 ? `Throughput: ${perSecond(rate)} requests/s.` : 'No traffic in the last minute.')
  return parts.join(' ')
}
