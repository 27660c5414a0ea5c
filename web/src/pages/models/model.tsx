import { lazy, Suspense, useState } from 'react'
import { Link } from 'wouter'
import { type Schemas, useGet } from '../../api'
import { Button, type Column, Page, QueryView, Table, Time, useParameter } from '../../ui'
import { DeployDialog } from '../serving/deploy'
import { AliasDialog, RemoveVersion } from './dialogs'
import './models.css'
import { TestPrediction } from './predict'
import { lastPart, Score } from './score'

const Evaluation = lazy(() => import('./evaluation'))

type Version = Schemas['ModelVersion']

/** Model is the page of one model: its versions, newest first, and a test form and the evaluation of the selected one. */
export function Model({ name }: { name: string }) {
  const query = useGet('/models/{model}', { model: name })
  const versions = (query.data?.versions ?? []).toReversed()
  const [number, setNumber] = useParameter('version')
  const selected = versions.find((v) => String(v.version) === number) ?? versions.find((v) => !v.held_back) ?? versions[0]
  const [open, setOpen] = useState<'deploy' | 'alias' | 'remove'>()
  const next = new Map(versions.map((v, i) => [v.version, versions[i + 1]]))
  const columns: Column<Version>[] = [
    {
      key: 'version',
      head: 'Version',
      width: '72px',
      cell: (v) => (
        <button type="button" className="models-version" aria-pressed={v === selected} onClick={() => setNumber(String(v.version))}>
          {v.version}
        </button>
      ),
    },
    {
      key: 'aliases',
      head: 'Aliases',
      width: 'minmax(70px, 1fr)',
      cell: (v) =>
        v.aliases?.map((alias) => (
          <span key={alias} className="models-alias">
            {alias}
          </span>
        )),
    },
    {
      key: 'score',
      head: lastPart(versions[0]?.metric) || 'Metric',
      align: 'right',
      width: '104px',
      cell: (v) => <Score version={v} before={next.get(v.version)} head={versions[0]?.metric} />,
    },
    {
      key: 'served',
      head: 'Deployed as',
      width: 'minmax(70px, 1fr)',
      cell: (v) => v.deployments?.map((d) => <Link key={d} href={`/serving/${encodeURIComponent(d)}`}>{`${d} `}</Link>),
    },
    { key: 'data', head: 'Source', width: 'minmax(80px, 1.5fr)', cell: (v) => <Provenance version={v} /> },
    { key: 'made', head: 'Created', align: 'right', width: '92px', cell: (v) => <Time at={v.created_at} /> },
  ]
  return (
    <Page
      title={name}
      sentence={
        selected && (
          <>
            {summarize(name, versions)}{' '}
            <button type="button" className="models-next" onClick={() => document.getElementById('evaluation')?.scrollIntoView()}>
              Go to the evaluation
            </button>
          </>
        )
      }
      actions={
        selected && (
          <>
            <Button
              kind={selected.deployments?.length ? 'plain' : 'full'}
              title={`weir deploy ${name}@${selected.version}`}
              onClick={() => setOpen('deploy')}
            >
              Deploy version {selected.version}
            </Button>
            <Button title={`weir model alias ${name} champion ${selected.version}`} onClick={() => setOpen('alias')}>
              {selected.aliases?.length ? 'Edit aliases' : 'Add alias'}
            </Button>
            <Button kind="quiet" title={`weir model rm ${name}@${selected.version}`} onClick={() => setOpen('remove')}>
              Delete
            </Button>
          </>
        )
      }
    >
      <QueryView query={query}>
        {() => (
          <div className="models-split">
            <section aria-label="Versions" className="models-line">
              <Table name="Versions" rows={versions} columns={columns} rowKey={(v) => String(v.version)} />
            </section>
            {selected && (
              <TestPrediction key={`${name}@${selected.version}`} name={`${name}@${selected.version}`} version={selected.version ?? 0} />
            )}
          </div>
        )}
      </QueryView>
      {selected && (
        <Suspense>
          <Evaluation version={selected} versions={versions} />
        </Suspense>
      )}
      {open === 'deploy' && selected && (
        <DeployDialog
          name={selected.deployments?.[0] ?? versions.flatMap((v) => v.deployments ?? [])[0] ?? name}
          model={name}
          initial={selected.version}
          onClose={() => setOpen(undefined)}
        />
      )}
      {open === 'alias' && selected && <AliasDialog version={selected} all={versions} onClose={() => setOpen(undefined)} />}
      {open === 'remove' && selected && <RemoveVersion version={selected} onClose={() => setOpen(undefined)} />}
    </Page>
  )
}

function Provenance({ version: v }: { version: Version }) {
  const data = v.lineage?.made_from?.map((use) => `${use.name}@${use.version}`).join(', ')
  return (
    <>
      {v.run ? <Link href={`/runs/${v.run}`}>run {v.run}</Link> : v.runtime ? `imported (${v.runtime})` : ''}
      {data && <span className="faint"> {data}</span>}
    </>
  )
}

function summarize(name: string, versions: Version[]): string {
  const served = versions.filter((v) => v.deployments?.length).map((v) => v.version)
  const names = [...new Set(versions.flatMap((v) => v.deployments ?? []))]
  const best = versions.find(
    (v) => v.metric && v.metric === versions[0]?.metric && versions.every((o) => o.metric !== v.metric || isAtLeast(v, o)),
  )
  return [
    `${name} has ${versions.length === 1 ? '1 version' : `${versions.length} versions`}.`,
    served.length === 0 && 'No version is deployed.',
    served.length === 1 && `Version ${served[0]} is deployed as ${joinList(names)}.`,
    served.length > 1 && `Versions ${joinList(served)} are deployed as ${joinList(names)}.`,
    // Avoid "the best": the versions may have been scored on different test sets.
    versions.length > 1 &&
      best &&
      `Version ${best.version} has the ${best.lower_is_better ? 'lowest' : 'highest'} ${lastPart(best.metric)}.`,
  ]
    .filter(Boolean)
    .join(' ')
}

/** joinList formats items as "1, 2 and 3", abbreviating lists of more than four. */
function joinList(items: unknown[]): string {
  const some = items.length > 4 ? [...items.slice(0, 3), `${items.length - 3} more`] : items
  return some.length < 2 ? String(some[0]) : `${some.slice(0, -1).join(', ')} and ${some.at(-1)}`
}

const isAtLeast = (a: Version, b: Version) => (a.lower_is_better ? Number(a.score) <= Number(b.score) : Number(a.score) >= Number(b.score))
