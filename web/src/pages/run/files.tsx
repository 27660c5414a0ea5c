// The Outputs tab of a run: its lineage, output files and values, logged artifacts, checkpoints and input files.
import { lazy, Suspense } from 'react'
import { Link } from 'wouter'
import { type ApiResponse, apiURL, useGet } from '../../api'
import { Bytes, Empty, Figure, formatNumber, MiddleEllipsis, QueryView, Time, useParameter } from '../../ui'
import { describeOutput } from './outputs'
import type { FileRef } from './preview/content'
import type { Run } from './types'

const Preview = lazy(() => import('./preview'))

interface Output {
  step: string
  name: string
  value: unknown
  description?: string
}

interface StoredFile {
  $file: string
  bytes?: number
  folder?: boolean
}

const isFile = (value: unknown): value is StoredFile => typeof value === 'object' && value !== null && '$file' in value

const downloadURL = ({ run, output }: FileRef) => apiURL('/runs/{run}/files/{output}', { run, output })

export interface FilesProps {
  run: Run
  /** The logged artifacts. The list may be truncated; total is the full count. */
  logged: NonNullable<ApiResponse<'/runs/{run}'>['files']>
  total: number
  step: string
  active: boolean
}

export function Files({ run, logged, total, step, active }: FilesProps) {
  const number = String(run.number)
  const checkpoints = useGet('/runs/{run}/checkpoints', { run: number }, { enabled: active })
  const steps = (run.steps ?? []).filter((item) => !step || item.name === step)
  const outputs: Output[] = steps.flatMap((item) =>
    Object.entries((item.outputs ?? {}) as Record<string, unknown>).map(([name, value]) => ({
      step: item.name ?? '',
      name,
      value,
      description: describeOutput(item.operator ?? '', name),
    })),
  )
  const files = outputs.flatMap(({ step, name, value }): FileRef[] => {
    if (!isFile(value)) return []
    const output = `${step}.${name}`
    return [
      {
        run: number,
        output,
        name: value.$file,
        bytes: value.bytes,
        directory: value.folder,
        command: `weir run fetch ${number} ${output}`,
      },
    ]
  })
  const artifacts = (step ? [] : logged).map(
    ({ path = '', bytes }): FileRef => ({ run: number, output: path, name: path, bytes, command: `weir run fetch ${number} '${path}'` }),
  )
  const [previewed, setPreviewed] = useParameter('file')
  const all = [...files, ...artifacts]
  const index = all.findIndex((file) => file.output === previewed)
  const opener = (file?: FileRef) => file && (() => setPreviewed(file.output))
  const row = (file: FileRef) => (
    <li className="run-file" key={file.output}>
      <button type="button" title={`Preview ${file.output}`} onClick={opener(file)}>
        {file.output}
      </button>
      {file.name === file.output ? <span /> : <MiddleEllipsis text={file.name + (file.directory ? '/' : '')} />}
      <Bytes value={file.bytes ?? 0} />
      <a href={downloadURL(file)} download title={file.command} aria-label={`Download ${file.output}`}>
        Download
      </a>
    </li>
  )
  const scalars = outputs.filter(({ value }) => value !== null && typeof value !== 'object' && value !== '')
  const points = (checkpoints.data?.checkpoints ?? []).filter((point) => !step || point.training?.endsWith(`/${step}`))
  const inputFiles = step ? [] : (run.files ?? [])
  return (
    <div className="run-files">
      <Lineage run={run} />
      {active && all[index] && (
        <Suspense>
          <Preview
            file={all[index]}
            href={downloadURL(all[index])}
            onPrevious={opener(all[index - 1])}
            onNext={opener(all[index + 1])}
            onClose={() => setPreviewed('')}
          />
        </Suspense>
      )}
      {files.length + scalars.length + points.length + inputFiles.length + logged.length === 0 && (
        <QueryView query={checkpoints}>
          {() => <Empty>{step ? `Step ${step} has no outputs.` : 'This run has no input or output files.'}</Empty>}
        </QueryView>
      )}
      {files.length > 0 && (
        <section>
          <h2>Output files</h2>
          <ul>{files.map(row)}</ul>
        </section>
      )}
      {artifacts.length > 0 && (
        <section>
          <h2>Logged artifacts</h2>
          <ul>{artifacts.map(row)}</ul>
          {total > logged.length && <p className="faint">{formatNumber(total - logged.length)} more</p>}
        </section>
      )}
      {points.length > 0 && (
        <section>
          <h2>Checkpoints</h2>
          <ul>
            {points.map((point) => (
              <li className="run-file" key={`${point.training} ${point.lineage} ${point.version}`}>
                <span>
                  {point.training?.split('/')[1]} at step {formatNumber(point.version ?? 0)}
                </span>
                <span>{point.best && 'best'}</span>
                <Bytes value={point.stored_bytes} />
                <Time at={point.committed_at} />
              </li>
            ))}
          </ul>
        </section>
      )}
      {inputFiles.length > 0 && (
        <section>
          <h2>Input files</h2>
          <ul>
            {inputFiles.map((file) => (
              <li className="run-file" key={file.path}>
                <MiddleEllipsis text={file.path ?? ''} />
                <span className="mono" title={`sha256 ${file.sha256}`}>
                  {file.sha256?.slice(0, 12)}
                </span>
                <Bytes value={file.bytes} />
              </li>
            ))}
          </ul>
        </section>
      )}
      {scalars.length > 0 && (
        <section>
          <h2>Output values</h2>
          <ul>
            {scalars.map(({ step, name, value, description }) => (
              <li className="run-file" key={`${step}.${name}`}>
                <span>
                  {step}.{name}
                </span>
                {typeof value === 'number' ? <Figure value={value} /> : <MiddleEllipsis text={String(value)} />}
                {description && <span className="run-description faint">{description}</span>}
              </li>
            ))}
          </ul>
        </section>
      )}
    </div>
  )
}

/** Lineage shows the parent run or schedule that started the run, and the versions that it uses. */
function Lineage({ run }: { run: Run }) {
  const [parent] = (run.parent ?? '').split('/')
  const names = (run.names ?? []).filter((use) => use.version)
  if (!parent && names.length === 0 && !run.schedule) return null
  return (
    <p>
      {parent && (
        <>
          {run.logged?.alone ? 'Nested in a ' : 'Started by a step of its '}
          <Link href={`/runs/${parent}`}>parent run</Link>.{' '}
        </>
      )}
      {run.schedule && (
        <>
          Started by schedule <Link href={`/schedules/${run.schedule}`}>{run.schedule}</Link>
          {run.logical_time ? ` for ${run.logical_time.time}` : ''}
          {run.cause ? `: ${run.cause}` : ''}.{' '}
        </>
      )}
      {names.length > 0 && (
        <>
          Uses{' '}
          {names.map((use, i) => (
            <span key={`${use.kind} ${use.name}@${use.version}`}>
              {i > 0 && ', '}
              {use.kind === 'workflow' ? (
                `${use.name}@${use.version}`
              ) : (
                <Link href={`/${use.kind === 'data' ? 'data' : 'models'}/${use.name}`}>
                  {use.name}@{use.version}
                </Link>
              )}
            </span>
          ))}
          .
        </>
      )}
    </p>
  )
}
