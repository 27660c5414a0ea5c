import { activeTeam, setActiveTeam, useCaller } from './api'

/** UserMenu shows the signed-in user, a team selector and the logout button. */
export function UserMenu() {
  const { user, rights = {} } = useCaller()
  const teams = Object.keys(rights).sort()
  return (
    <form className="caller" method="post" action="/logout">
      {teams.length > 1 && (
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
      )}
      <span title={user}>{user || 'admin'}</span>
      <button type="submit">Log out</button>
    </form>
  )
}
