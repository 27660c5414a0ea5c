import { useQueryClient } from '@tanstack/react-query'
import { useDeferredValue } from 'react'
import { Link } from 'wouter'
import { prefetch, type Schemas, useGet } from '../../api'
import { Button, type Column, Empty, Page, QueryView, Table, Time, useParameter } from '../../ui'
import './models.css'
import { Score } from './score'

type Summary = Schemas['ModelSummary']

const columns: Column<Summary>[] = [
  {
    key: 'name',
    head: 'Name',
    width: 'minmax(90px, 2fr)',
    cell: (m) => <Link href={`/models/${encodeURIComponent(m.model ?? '')}`}>{m.model}</Link>,
  },
  { key: 'newest', head: 'Latest', align: 'right', width: '56px', cell: (m) => m.newest?.version },
  {
    key: 'score',
    head: 'Primary metric',
    align: 'right',
    plain: true, // the cell includes the metric's name
    width: 'minmax(110px, 1fr)',
    cell: (m) => m.newest && <Score version={m.newest} />,
  },
  {
    key: 'aliases',
    head: 'Aliases',
    width: 'minmax(80px, 1.5fr)',
    cell: (m) =>
      m.aliases?.map((alias) => (
        <span key={alias} className="models-alias">
          {alias}
        </span>
      )),
  },
  { key: 'served', head: 'Deployed as', width: 'minmax(70px, 1fr)', cell: (m) => m.deployments?.join(', ') },
  { key: 'made', head: 'Updated', align: 'right', plain: true, width: '92px', cell: (m) => <Time at={m.newest?.created_at} /> },
]

/** Models lists the registered models, 100 per page. */
export function Models() {
  const client = useQueryClient()
  const [search, setSearch] = useParameter('search')
  const [after, setAfter] = useParameter('after')
  const deferredSearch = useDeferredValue(search)
  const query = useGet('/models', { summaries: true, limit: 100, search: deferredSearch || undefined, after: after || undefined })
  const visible = query.data?.summaries ?? []
  const total = query.data?.total ?? 0
  const served = visible.filter((m) => m.deployments?.length).length
  return (
    <Page
      title="Models"
      sentence={
        query.data &&
        total > 0 &&
        !deferredSearch &&
        `${total} registered ${total === 1 ? 'model' : 'models'}${total <= 100 ? `, ${served || 'none'} deployed` : ''}.`
      }
    >
      <QueryView query={query}>
        {() =>
          total === 0 && !deferredSearch ? (
            <Empty command="weir model push NAME FILE">
              The model registry is empty. Register a trained model with an <code>export</code> step in a workflow, or import one:
            </Empty>
          ) : (
            <>
              {(total > 20 || deferredSearch) && (
                <input
                  className="models-search"
                  type="search"
                  placeholder="Search models by name"
                  aria-label="Search models by name"
                  value={search}
                  onChange={(event) => setSearch(event.target.value)}
                />
              )}
              {visible.length === 0 && (
                <Empty>
                  No models match “{deferredSearch}”. <Button onClick={() => setSearch('')}>Clear search</Button>
                </Empty>
              )}
              <Table
                name="Models"
                rows={visible}
                columns={columns}
                rowKey={(m) => m.model ?? ''}
                href={(m) => `/models/${encodeURIComponent(m.model ?? '')}`}
                onHover={(m) => prefetch(client, '/models/{model}', { model: m.model ?? '' })}
              />
              {total > 100 && (
                <p className="models-pages">
                  {after && <Button onClick={() => setAfter('')}>First page</Button>}
                  {visible.length === 100 && <Button onClick={() => setAfter(visible.at(-1)?.model ?? '')}>Next page</Button>}
                </p>
              )}
            </>
          )
        }
      </QueryView>
    </Page>
  )
}
