// The page of one run: a status panel, the steps, and tabs for the result, logs, metrics, parameters and outputs.
import { useQueryClient } from '@tanstack/react-query'
import { lazy, Suspense, useEffect, useState } from 'react'
import { useParams, useSearchParams } from 'wouter'
import { useGet } from '../../api'
import { useCurves } from '../../chart'
import { Empty, Notice, Page, QueryView, Skeleton, useParameter, useShortcuts } from '../../ui'
import { PendingApprovals } from '../approvals/pending'
import { hasBranches } from './dependencies'
import { Files, type FilesProps } from './files'
import { ForkOrigin } from './fork'
import { Header, LogicalDate, useActions } from './header'
import { InspectionResult } from './inspection'
import { EditLabels, Labels } from './labels'
import { Log } from './log'
import { hasResult, isSearch, openingTab, pointsIntoLog } from './opening'
import { RerunDialog } from './rerun'
import { Settings } from './settings'
import { RunStatus } from './status'
import { Steps, Trials } from './steps'
import { Tabs } from './tabs'
import { hasEnded, type Run } from './types'
import { Verdicts } from './verdicts'
import './run.css'

const Graph = lazy(() => import('./graph'))
const Result = lazy(() => import('./result'))
const Evaluation = lazy(() => import('./evaluation'))
const Resources = lazy(() => import('./resources'))
const Profile = lazy(() => import('./profile'))
const Metrics = lazy(() => import('./metrics').then((module) => ({ default: module.Metrics })))

export default function RunPage() {
  const { run: name = '' } = useParams()
  const query = useGet('/runs/{run}', { run: name })
  if (query.error?.code === 'not_found' && !query.data)
    return (
      <Page title={`Run ${name}`}>
        <Notice kind="error">{query.error.message}</Notice>
        <Empty command="weir run ls">To list the existing runs:</Empty>
      </Page>
    )
  if (!query.data?.run)
    return (
      <Page title={`Run ${name}`}>
        <QueryView query={query}>{() => null}</QueryView>
      </Page>
    )
  return <RunDetails run={query.data.run} files={query.data.files ?? []} total={query.data.total_files ?? 0} />
}

/** isBuiltIn reports whether the metrics of a step, or of the run if step is empty, come from the train operator. */
const isBuiltIn = (run: Run, step: string) => Boolean(run.steps?.some((item) => item.operator === 'train' && (!step || item.name === step)))

/** useView returns the open tab and the selected step. The tab is empty until it is known whether the run has a result. */
function useView(run: Run) {
  const [query, setQuery] = useSearchParams()
  const [chosen, setTab] = useParameter('tab')
  const mayHaveResult = !run.logged?.alone && !run.fork?.inspects
  const hasSteps = Boolean(run.steps?.some(hasResult))
  // Only the curves tell whether a command has logged metrics.
  const curves = useCurves({ runs: mayHaveResult && !hasSteps && run.state === 'succeeded' ? [String(run.number)] : [] })
  const showsResult = mayHaveResult && (hasSteps || Boolean(curves.data?.runs?.[0]?.curves?.length) || chosen === 'result')
  const step = query.get('step') ?? ''
  // The log stays open when its search or selection is cleared.
  const [readsLog, setReadsLog] = useState(false)
  if (!readsLog && !run.logged?.alone && pointsIntoLog(query, location.hash)) setReadsLog(true)
  const tab = chosen || (readsLog ? 'log' : curves.isLoading ? '' : openingTab(run, showsResult, step))
  const setStep = (name: string) => {
    const next = new URLSearchParams(query)
    if (name) next.set('step', name)
    else next.delete('step')
    // A step opens on its logs, unless it has something for the results or curves that the user is looking at.
    const stays = (tab === 'result' || tab === 'metrics') && run.steps?.some((item) => item.name === name && hasResult(item))
    if (stays) next.set('tab', tab)
    else if (tab === 'result') next.delete('tab')
    setQuery(next, { replace: true })
  }
  return { tab, setTab, step, setStep, showsResult }
}

function RunDetails({ run, files, total }: { run: Run; files: FilesProps['logged']; total: number }) {
  const logged = Boolean(run.logged?.alone) // A run logged by an external program has no steps or processes.
  const number = String(run.number)
  const isActive = !hasEnded(run)
  const explanation = useGet('/runs/{run}/cause', { run: number }, { pollMs: isActive ? 2000 : undefined })
  const times = useGet('/runs/{run}/times', { run: number })
  // If the two responses disagree about the state, one is stale, so refetch all queries of the run.
  const client = useQueryClient()
  const explainedState = explanation.data?.state ?? run.state
  useEffect(() => {
    if (explainedState !== run.state)
      void client.invalidateQueries({ predicate: ({ queryKey }) => String(queryKey[0]).startsWith('/runs/{run}') })
  }, [explainedState, run.state, client])
  const searches = (run.steps ?? []).filter(isSearch)
  const { tab, setTab, step, setStep, showsResult } = useView(run)
  const evaluations = (run.steps ?? []).filter((item) => item.operator === 'evaluate' && (!step || item.name === step))
  const jobs = (run.steps ?? []).filter(
    (item) => ['train', 'replicate'].includes(item.operator ?? '') && item.started_at && !item.reused_from && !item.children,
  )
  const [dialog, setDialog] = useState<'change' | 'labels'>()
  const { actions, problem } = useActions({
    run,
    explanation: explanation.data,
    onChange: () => setDialog('change'),
    onLabel: () => setDialog('labels'),
  })
  useShortcuts({
    ...(logged ? {} : { l: { description: 'Show logs', run: () => setTab('log') } }),
    m: { description: 'Show metrics', run: () => setTab('metrics') },
    s: { description: 'Show parameters', run: () => setTab('settings') },
    f: { description: 'Show files', run: () => setTab('files') },
  })
  return (
    <Page title={`${run.workflow} ${run.logged?.name ?? ''} ${number}`} head={<Header run={run} />} actions={actions}>
      <LogicalDate run={run} />
      <Labels run={run} />
      {run.fork && <ForkOrigin run={run} />}
      {problem}
      <QueryView query={explanation} rows={run.state === 'failed' ? 8 : 2}>
        {(response) => <RunStatus explanation={response} onChange={run.state === 'failed' ? () => setDialog('change') : undefined} />}
      </QueryView>
      <Verdicts run={run} />
      {run.fork?.inspects && <InspectionResult key={run.id} run={run} />}
      {isActive && run.steps?.some((item) => item.needs_approval) && <PendingApprovals run={number} />}
      {hasBranches(run) && (
        <Suspense fallback={null}>
          <Graph run={run} selected={step} onSelect={setStep} />
        </Suspense>
      )}
      <div className={logged ? undefined : 'run-columns'} data-single={run.steps?.length === 1 || undefined}>
        {!logged && <Steps run={run} times={times.data} fetchedAt={times.dataUpdatedAt} selected={step} onSelect={setStep} />}
        <Tabs
          open={tab}
          onOpen={setTab}
          tabs={[
            ...(showsResult
              ? [
                  {
                    key: 'result',
                    name: 'Result',
                    body: () => (
                      <Suspense fallback={<Skeleton rows={8} />}>
                        <Result run={run} step={step} />
                      </Suspense>
                    ),
                  },
                ]
              : []),
            ...(searches.length === 0
              ? []
              : [
                  {
                    key: 'trials',
                    name: 'Trials',
                    body: () => searches.map((item) => <Trials key={item.name} run={number} step={item} />),
                  },
                ]),
            ...(logged
              ? []
              : [
                  {
                    key: 'log',
                    name: 'Logs',
                    body: (active: boolean) => (
                      <Log run={number} step={step} active={active} failed={run.state === 'failed'} period={run.ended_at ?? ''} />
                    ),
                  },
                ]),
            {
              key: 'metrics',
              name: 'Metrics',
              body: () => (
                <Suspense fallback={<Skeleton />}>
                  {!(step && evaluations.length > 0) && (
                    <Metrics key={run.id} details={run} step={step} builtIn={isBuiltIn(run, step)} optional={evaluations.length > 0} />
                  )}
                  {evaluations.length > 0 && <Evaluation run={number} steps={evaluations} />}
                </Suspense>
              ),
            },
            ...(logged
              ? []
              : [
                  {
                    key: 'resources',
                    name: 'Resources',
                    body: (active: boolean) => (
                      <Suspense fallback={<Skeleton />}>
                        <Resources run={run} step={step} active={active} />
                      </Suspense>
                    ),
                  },
                ]),
            ...(jobs.length === 0
              ? []
              : [
                  {
                    key: 'profile',
                    name: 'Profile',
                    body: (active: boolean) => (
                      <Suspense fallback={<Skeleton />}>
                        {(jobs.some((job) => job.name === step) ? jobs.filter((job) => job.name === step) : jobs).map((job) => (
                          <Profile key={job.name} run={number} step={job} active={active} />
                        ))}
                      </Suspense>
                    ),
                  },
                ]),
            {
              key: 'settings',
              name: 'Parameters',
              body: (active) => <Settings run={run} before={explanation.data?.compared_with ?? 0} step={step} active={active} />,
            },
            {
              key: 'files',
              name: 'Outputs',
              body: (active) => <Files run={run} logged={files} total={total} step={step} active={active} />,
            },
          ]}
        />
      </div>
      {dialog === 'change' && <RerunDialog run={run} onClose={() => setDialog(undefined)} />}
      {dialog === 'labels' && <EditLabels run={run} onClose={() => setDialog(undefined)} />}
    </Page>
  )
}
