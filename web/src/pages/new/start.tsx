// The first screen for a new run. It offers successful runs, registered workflows and datasets as starting points.
import { useState } from 'react'
import { Link, useLocation } from 'wouter'
import { useGet } from '../../api'
import { Empty, Notice, Page, Skeleton, StateMark, Time } from '../../ui'
import { DropZone, FileButton } from '../data/filepicker'
import { newestOf } from '../data/list'
import { datasetName, useUpload } from '../data/upload'

const maxItems = 6

export function Start({ onText }: { onText: (text: string) => void }) {
  const [, navigate] = useLocation()
  const runs = useGet('/runs', { summaries: true, limit: 60, filter: "state = 'succeeded'" })
  const versions = useGet('/versions')
  const { upload, busy, error } = useUpload('/data/{name}/{file}')
  const [problem, setProblem] = useState('')
  const openFile = async (file: File) => {
    setProblem('')
    if (/\.ya?ml$/i.test(file.name)) {
      if (file.size > 1 << 20) setProblem(`${file.name} is too large: the limit for a workflow file is 1 MiB.`)
      else onText(await file.text())
      return
    }
    const name = datasetName(file.name)
    if (await upload(file, { name, file: file.name })) navigate(`/new?data=${encodeURIComponent(name)}`)
  }
  // Keep the latest run of each workflow. Runs logged through MLflow have no steps, and so no workflow to start from.
  const succeeded = (runs.data?.summaries ?? [])
    .filter((run) => run.steps)
    .filter((run, i, all) => all.findIndex((other) => other.workflow === run.workflow) === i)
    .slice(0, maxItems)
  const all = versions.data?.versions ?? []
  const workflows = newestOf(all.filter((item) => item.kind === 'workflow')).slice(0, maxItems)
  const data = newestOf(all.filter((item) => item.kind === 'data')).slice(0, maxItems)
  const isEmpty = runs.data && versions.data && succeeded.length + workflows.length + data.length === 0
  return (
    <Page
      title="New run"
      sentence="Start from a successful run, a registered workflow or a dataset."
      actions={
        <FileButton kind={isEmpty ? 'full' : 'plain'} busy={busy} onFile={openFile}>
          Upload workflow or data
        </FileButton>
      }
    >
      {(error || problem || runs.error) && <Notice kind="error">{error || problem || runs.error?.message}</Notice>}
      <DropZone label="Drop a workflow file to edit, or a data file to train on" onFile={openFile}>
        {(runs.isLoading || versions.isLoading) && <Skeleton />}
        {isEmpty && (
          <Empty command="weir submit examples/digits/digits.yaml --watch">
            No successful runs yet. Drop a data file, such as a CSV file, here to generate a starter workflow, or run an example:
          </Empty>
        )}
        {succeeded.length > 0 && (
          <>
            <h2>Recent successful runs</h2>
            <ul className="new-starts">
              {succeeded.map((run) => (
                <li key={run.id}>
                  <Link href={`/new?like=${run.number}`}>
                    <StateMark state={run.state} /> {run.workflow}
                  </Link>
                  <span className="faint">
                    run {run.number}, <Time at={run.ended_at} />
                  </span>
                </li>
              ))}
            </ul>
          </>
        )}
        {workflows.length > 0 && (
          <>
            <h2>Registered workflows</h2>
            <ul className="new-starts">
              {workflows.map((item) => (
                <li key={item.name}>
                  <Link href={`/new?workflow=${item.name}@${item.version}`}>{item.name}</Link>
                  <span className="faint">
                    version {item.version}, <Time at={item.created_at} />
                  </span>
                </li>
              ))}
            </ul>
          </>
        )}
        {data.length > 0 && (
          <>
            <h2>Datasets</h2>
            <ul className="new-starts">
              {data.map((item) => (
                <li key={item.name}>
                  <Link href={`/new?data=${item.name}@${item.version}`}>{item.name}</Link>
                  <span className="faint">generate a starter workflow</span>
                </li>
              ))}
            </ul>
          </>
        )}
      </DropZone>
    </Page>
  )
}
