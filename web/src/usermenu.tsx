import { activeTeam, setActiveTeam, useCaller, useGet } from './api'

/** Team shows whose resources the pages list. A member of several teams can select one. */
export function Team() {
  const { team, rights = {}, hasClusterRole } = useCaller()
  const teams = Object.keys(rights).sort()
  const seesAll = hasClusterRole('viewer') && !activeTeam() && teams.length <= 1
  const all = useGet('/teams', undefined, { enabled: seesAll })
  const hasOthers = seesAll && all.data?.teams?.some(({ name }) => name !== team)
  const name = all.isLoading ? '' : hasOthers ? 'All teams' : team
  return (
    <div className="team">
      <span className="faint">Team</span>
      {teams.length > 1 ? (
        <select
          aria-label="Team"
          title="Active team: filters all lists and owns the resources you create"
          value={activeTeam()}
          onChange={(event) => setActiveTeam(event.target.value)}
        >
          <option value="">All my teams</option>
          {teams.map((team) => (
            <option key={team}>{team}</option>
          ))}
        </select>
      ) : (
        <span title={team && `The team ${team} owns the resources that you create`}>{name || '…'}</span>
      )}
    </div>
  )
}

/** UserMenu shows the signed-in user and the logout button. */
export function UserMenu() {
  const { user } = useCaller()
  return (
    <form className="caller" method="post" action="/logout">
      <span title={user}>{user === undefined ? '…' : user || 'admin'}</span>
      <button type="submit">Log out</button>
    </form>
  )
}
