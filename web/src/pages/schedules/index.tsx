import { useState } from 'react'
import { Link } from 'wouter'
import { type Schemas, useGet, usePost } from '../../api'
import {
  Button,
  Command,
  Dialog,
  Empty,
  formatDuration,
  formatTime,
  Menu,
  Notice,
  Page,
  QueryView,
  StateMark,
  stateLabel,
  Time,
  useParameter,
} from '../../ui'
import { describeFixed } from '../schedule/fixed'
import './schedules.css'

type Schedule = Schemas['Schedule']
type Action = 'pause' | 'resume' | 'trigger' | 'remove'

/** compareSchedules orders schedules by their next run, followed by event-triggered and then paused schedules. */
function compareSchedules(a: Schedule, b: Schedule): number {
  const sortKey = (s: Schedule) => `${s.paused ? 2 : s.next ? 0 : 1}${s.next ?? ''}${s.name}`
  return sortKey(a).localeCompare(sortKey(b))
}

const zoneFormat = new Intl.DateTimeFormat('en-GB', { timeZoneName: 'short' })

/** zoneAt returns the browser's time zone at an instant, such as "CET". It can differ from the zone of a schedule. */
const zoneAt = (at: string) => zoneFormat.formatToParts(new Date(at)).find((part) => part.type === 'timeZoneName')?.value ?? ''

/** summarize describes the failed schedules and the next scheduled run. */
function summarize(schedules: Schedule[]): string {
  const [first] = schedules
  if (!first) return ''
  const failed = schedules.filter((s) => s.run_state === 'failed' || s.problem)
  const next =
    first.next && !first.paused
      ? `Next run: ${first.name}, ${formatTime(first.next)} ${zoneAt(first.next)}.`
      : first.paused
        ? 'All schedules are paused.'
        : 'All active schedules are waiting for a trigger.'
  if (failed.length === 0) return next
  const names = failed.slice(0, 3).map((s) => s.name)
  return `The last run of ${names.join(', ')}${failed.length > 3 ? ` and ${failed.length - 3} more` : ''} failed. ${next}`
}

export default function Schedules() {
  const query = useGet('/schedules')
  const [only] = useParameter('name')
  const schedules = (query.data?.schedules ?? []).filter((s) => !only || s.name === only).sort(compareSchedules)
  return (
    <Page title="Schedules" sentence={summarize(schedules)}>
      <QueryView query={query}>
        {() =>
          schedules.length === 0 ? (
            <Empty command="weir schedule add nightly.yaml">
              No schedules yet. A schedule runs a workflow at set times (cron), or when a dataset or model gets a new version. Define the
              triggers in the workflow's <code>start</code> field, then add it:
            </Empty>
          ) : (
            <ul className="schedules">
              {schedules.map((schedule) => (
                <Row key={schedule.name} schedule={schedule} />
              ))}
            </ul>
          )
        }
      </QueryView>
    </Page>
  )
}

const busyLabels: Record<Action, string> = { pause: 'Pausing…', resume: 'Resuming…', trigger: 'Starting…', remove: 'Deleting…' }

function Row({ schedule }: { schedule: Schedule }) {
  const { name = '', next, paused, run_number: number, run_state: state } = schedule
  const change = usePost('/schedules/{name}/{action}')
  const [removing, setRemoving] = useState(false)
  const act = (action: Action) => change.mutate({ parameters: { name, action } })
  const busy = change.isPending && busyLabels[change.variables?.parameters?.action as Action]
  const waiting = schedule.waiting?.length ?? 0
  return (
    <li>
      <div className="what">
        <Link href={`/schedules/${name}`}>
          <strong>{name}</strong>
        </Link>
        <span>{schedule.described?.join('; ')}</span>
      </div>
      <div className="next">
        {paused ? (
          <span className="faint">paused</span>
        ) : next ? (
          <>
            Next run: <Time at={next} /> {zoneAt(next)} <span className="faint">(in {formatDuration(Date.parse(next) - Date.now())})</span>
          </>
        ) : (
          <span className="faint">waiting for a trigger</span>
        )}
      </div>
      <div className="last">
        {number ? (
          <>
            Last run: <StateMark state={state} /> <Link href={`/runs/${number}`}>run {number}</Link>{' '}
            <span className="faint">
              {stateLabel(state ?? '')}, <Time at={schedule.run_at} />
            </span>
          </>
        ) : (
          <span className="faint">no runs yet</span>
        )}
      </div>
      <div className="actions">
        <Button busy={busy} onClick={() => act(paused ? 'resume' : 'pause')} title={`weir schedule ${paused ? 'resume' : 'pause'} ${name}`}>
          {paused ? 'Resume' : 'Pause'}
        </Button>
        <Menu
          name={`More actions for ${name}`}
          items={[
            { label: 'Run now', onClick: () => act('trigger'), title: `weir schedule trigger ${name}` },
            { label: 'Delete…', onClick: () => setRemoving(true), title: `weir schedule rm ${name}` },
          ]}
        />
      </div>
      {schedule.problem && <Notice kind="error">{schedule.problem}</Notice>}
      {schedule.fixed_inputs?.length ? <p className="faint wide">{describeFixed(schedule.fixed_inputs)}</p> : null}
      {waiting > 0 && (
        <p className="faint wide">{`${waiting} ${waiting === 1 ? 'run is' : 'runs are'} queued until the current run finishes.`}</p>
      )}
      {change.error && <Notice kind="error">{change.error.message}</Notice>}
      {removing && (
        <Dialog title={`Delete schedule ${name}?`} onClose={() => setRemoving(false)}>
          <p>
            This deletes the schedule and its stored copy of the workflow. No new runs will start.{' '}
            {schedule.firings ? 'Existing runs are kept.' : ''}
          </p>
          <p>
            <Command line={`weir schedule rm ${name}`} />
          </p>
          <Button
            kind="full"
            onClick={() => {
              setRemoving(false)
              act('remove')
            }}
          >
            Delete
          </Button>{' '}
          <Button kind="quiet" onClick={() => setRemoving(false)}>
            Cancel
          </Button>
        </Dialog>
      )}
    </li>
  )
}
