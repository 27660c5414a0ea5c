import { useGet } from '../../api'
import { Command, Empty, Notice, QueryView, StateMark, Time, useParameter } from '../../ui'

const fieldNames: Record<string, string> = { right: 'role', person: 'user', data: 'dataset' }

/** displaySubject renames the fields of a stored subject, such as "person anna, right viewer", to the terms of the console. */
const displaySubject = (subject = '') =>
  subject.replace(/(^|, )(right|person|data) /g, (_, before, field) => `${before}${fieldNames[field]} `)

/** Audit shows the audit log, newest first. */
export function Audit() {
  const [person, setPerson] = useParameter('person')
  const [refused, setRefused] = useParameter('refused')
  const query = useGet('/audit', { person: person || undefined, refused: refused ? true : undefined, limit: 200 }, { pollMs: 10_000 })
  return (
    <>
      <div className="users-filter">
        <input
          aria-label="Filter by user"
          placeholder="Filter by user"
          value={person ?? ''}
          onChange={(event) => setPerson(event.target.value)}
        />
        <label>
          <input type="checkbox" checked={Boolean(refused)} onChange={(event) => setRefused(event.target.checked ? 'yes' : '')} /> Denied or
          failed requests only
        </label>
        <Command line="weir admin audit -o json" />
      </div>
      <QueryView query={query}>
        {({ records = [], damage }) => (
          <>
            {damage && <Notice kind="error">{`The audit log is incomplete: ${damage}`}</Notice>}
            {records.length === 0 && <Empty>No matching audit events.</Empty>}
            <ul className="users-audit">
              {records.map((r) => (
                <li key={r.number}>
                  <Time at={r.time} />
                  <StateMark state={r.problem ? 'failed' : 'succeeded'} title={r.problem ? 'denied or failed' : 'succeeded'} />
                  <b>{r.person || '—'}</b>
                  <span
                    title={[r.address && `from ${r.address}`, r.token && `with token ${r.token}`, r.team && `in team ${r.team}`]
                      .filter(Boolean)
                      .join(', ')}
                  >
                    {r.action} <span className="faint">{displaySubject(r.subject)}</span>
                  </span>
                  {r.problem && <p>{r.problem}</p>}
                </li>
              ))}
            </ul>
          </>
        )}
      </QueryView>
    </>
  )
}
