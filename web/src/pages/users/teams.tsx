import { useState } from 'react'
import { type Schemas, useCaller, usePost } from '../../api'
import { Button, Notice } from '../../ui'

type Team = Schemas['Team']

const roles = ['viewer', 'submitter', 'operator', 'admin'] as const
type Role = (typeof roles)[number]

const roleDescriptions: Record<Role, string> = {
  viewer: 'Can view everything except secrets',
  submitter: 'Can submit workflows and manage their own runs',
  operator: 'Can deploy models and manage the runs of other users',
  admin: 'Can manage team members and secrets',
}

/** Teams lists each team's members and their roles. Admins can edit them inline. */
export function Teams({ teams }: { teams: Team[] }) {
  return teams.map((team) => <Members key={team.name} team={team} />)
}

function Members({ team: { name = '', members = {} } }: { team: Team }) {
  const caller = useCaller()
  const change = usePost('/teams/{team}')
  const [added, setAdded] = useState('')
  const everywhere = name === 'everywhere'
  const canEdit = everywhere ? caller.hasClusterRole('admin') : caller.hasRole('admin', name)
  const set = (member: string, right?: Role) =>
    change.mutate({ parameters: { team: name }, body: right ? { member, right } : { member, removed: true } })
  return (
    <section className="users-team" aria-label={name}>
      <h2>
        {name} {everywhere && <span className="faint">cluster-wide roles: all teams, nodes and users</span>}
      </h2>
      <ul>
        {Object.entries(members)
          .sort()
          .map(([member, right]) => (
            <li key={member}>
              <b title={member.includes('=') ? 'All users who log in through SSO with this claim' : undefined}>{member}</b>
              {canEdit ? (
                <>
                  <select aria-label={`Role of ${member}`} value={right} onChange={(event) => set(member, event.target.value as Role)}>
                    {roles.map((r) => (
                      <option key={r} title={roleDescriptions[r]}>
                        {r}
                      </option>
                    ))}
                  </select>
                  <Button
                    kind="quiet"
                    onClick={() => set(member)}
                    title={`weir team rm ${name} ${member}`}
                    name={`Remove ${member} from ${name}`}
                  >
                    Remove
                  </Button>
                </>
              ) : (
                <span title={roleDescriptions[right as Role]}>{right}</span>
              )}
            </li>
          ))}
        {Object.keys(members).length === 0 && <li className="faint">No members.</li>}
      </ul>
      {canEdit && (
        <form
          onSubmit={(event) => {
            event.preventDefault()
            set(added.trim(), everywhere ? 'viewer' : 'submitter')
            setAdded('')
          }}
        >
          <input
            aria-label={`New member of ${name}`}
            placeholder="User or SSO claim (groups=ml)"
            value={added}
            onChange={(event) => setAdded(event.target.value)}
          />
          <Button submit disabled={!added.trim()} busy={change.isPending && 'Saving…'} title={`weir team add ${name} NAME`}>
            Add
          </Button>
        </form>
      )}
      {change.error && <Notice kind="error">{change.error.message}</Notice>}
    </section>
  )
}
