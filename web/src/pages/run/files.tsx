// The Outputs tab of a run: its lineage, output files and values, logged artifacts, checkpoints and input files.
import { Link } from 'wouter'
import { type ApiResponse, apiURL, useGet } from '../../api'
import { Bytes, Empty, Figure, formatNumber, Time } from '../../ui'
import { MiddleEllipsis } from './ellipsis'
import { describeOutput } from './outputs'
import type { Run } from './types'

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
  const files = outputs.filter((item) => isFile(item.value))
  const scalars = outputs.filter(({ value }) => value !== null && typeof value !== 'object' && value !== '')
  const points = (checkpoints.data?.checkpoints ?? []).filter((point) => !step || point.training?.endsWith(`/${step}`))
  const inputFiles = step ? [] : (run.files ?? [])
  return (
    <div className="run-files">
      <Lineage run={run} />
      {files.length + scalars.length + points.length + inputFiles.length + logged.length === 0 && (
        <Empty>{step ? `Step ${step} has no outputs.` : 'This run has no input or output files.'}</Empty>
      )}
      {files.length > 0 && (
        <section>
          <h2>Output files</h2>
          <ul>
            {files.map(({ step, name, value }) => (
              <li className="run-file" key={`${step}.${name}`}>
                <a
                  href={apiURL('/runs/{run}/files/{output}', { run: number, output: `${step}.${name}` })}
                  download
                  title={`weir run fetch ${number} ${step}.${name}`}
                >
                  {step}.{name}
                </a>
                <MiddleEllipsis text={(value as StoredFile).$file + ((value as StoredFile).folder ? '/' : '')} />
                <Bytes value={(value as StoredFile).bytes} />
              </li>
            ))}
          </ul>
        </section>
      )}
      {logged.length > 0 && !step && (
        <section>
          <h2>Logged artifacts</h2>
          <ul>
            {logged.map(({ path = '', bytes }) => (
              <li className="run-file" key={path}>
                <a
                  href={apiURL('/runs/{run}/files/{output}', { run: number, output: path })}
                  download
                  title={`weir run fetch ${number} '${path}'`}
                >
                  {path}
                </a>
                <Bytes value={bytes} />
              </li>
            ))}
          </ul>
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
          Started by schedule <Link href="/schedules">{run.schedule}</Link>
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
