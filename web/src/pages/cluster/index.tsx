import { type Schemas, useGet } from '../../api'
import { Command, Empty, formatBytes, Notice, Page, QueryView, StateMark, Time, useParameter } from '../../ui'
import './cluster.css'
import { NodeHistory, QueueHistory } from './history'
import { Nodes, WorkLink } from './nodes'

type ClusterSummary = Schemas['ShowClusterResponse']
type QueuedWork = Schemas['WaitingWork']

/** Cluster is the page that shows health findings, nodes with their workloads, the queue and the control plane. */
export default function Cluster() {
  const query = useGet('/cluster/summary', {}, { pollMs: 2000 })
  const [node, setNode] = useParameter('node')
  return (
    <Page title="Cluster" sentence={query.data?.summary}>
      <QueryView query={query}>
        {(cluster) => (
          <>
            <Findings cluster={cluster} />
            {node && !cluster.nodes?.some((n) => n.node?.name === node) && <NodeHistory node={node} />}
            <div className="cluster-split">
              <Nodes nodes={cluster.nodes ?? []} total={cluster.total_nodes ?? 0} selected={node} onSelect={setNode} />
              <Queue queue={cluster.queue ?? []} total={cluster.total_waiting ?? 0} />
            </div>
            <QueueHistory />
            <div className="cluster-split">
              <Coordinators cluster={cluster} />
              <Store store={cluster.store} />
            </div>
          </>
        )}
      </QueryView>
    </Page>
  )
}

/** Findings lists health warnings and errors, except those about queued work, which Queue shows. */
function Findings({ cluster }: { cluster: ClusterSummary }) {
  return cluster.findings
    ?.filter((f) => f.state !== 'ok' && f.about !== 'work')
    .map((f) => (
      <Notice key={f.text} kind={f.state === 'error' ? 'error' : 'hint'}>
        {f.text}
        {f.command && (
          <>
            {'\n'}
            <Command line={f.command} />
          </>
        )}
      </Notice>
    ))
}

function Queue({ queue, total }: { queue: QueuedWork[]; total: number }) {
  return (
    <section aria-label="Queue">
      <h2>Queue</h2>
      {queue.length === 0 && <Empty>The queue is empty.</Empty>}
      <ol className="cluster-queue">
        {queue.map((w) => (
          <li key={w.name}>
            <div>
              <WorkLink work={w} />
              <span className="faint">
                queued since <Time at={w.since} />
                {w.expected && (
                  <>
                    , estimated start <Time at={w.expected} />
                  </>
                )}
              </span>
            </div>
            <p>{w.reason}</p>
          </li>
        ))}
      </ol>
      {total > queue.length && <p className="faint">{total - queue.length} more not shown.</p>}
    </section>
  )
}

function Coordinators({ cluster }: { cluster: ClusterSummary }) {
  return (
    <section aria-label="Coordinators">
      <h2>Coordinators</h2>
      <ul className="cluster-list">
        {cluster.coordinators?.map((c) => (
          <li key={c.id}>
            <StateMark state={c.silent ? 'failed' : c.voter ? 'succeeded' : 'running'} title={c.silent ? 'unreachable' : 'reachable'} />
            <b>{c.id}</b>
            <span>{c.leader ? `leader, term ${cluster.term}` : c.silent ? 'unreachable' : c.voter ? 'follower' : 'non-voter'}</span>
            <span className="faint mono">{c.address}</span>
          </li>
        ))}
      </ul>
      <p className="faint">Weir version {cluster.version}</p>
    </section>
  )
}

function Store({ store }: { store?: Schemas['StoreStatus'] }) {
  const total = store?.total_bytes ?? 0
  const used = total - (store?.free_bytes ?? 0)
  return (
    <section aria-label="Blob store">
      <h2>Blob store</h2>
      <p>
        <StateMark state={store?.problem ? 'failed' : 'succeeded'} title={store?.problem ? 'not writable' : 'writable'} />{' '}
        {store?.problem || (total > 0 ? `${formatBytes(store?.free_bytes ?? 0)} of disk space free` : 'Writable')}
      </p>
      {total > 0 && (
        <div className="cluster-bar" title={`${formatBytes(used)} of ${formatBytes(total)} used`}>
          <i style={{ width: `${(100 * used) / total}%` }} />
        </div>
      )}
      <p className="faint mono cluster-address">{store?.address}</p>
      <Command line="weir store" />
    </section>
  )
}
