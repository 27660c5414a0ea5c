// The team that the user has selected. Requests carry it in the Weir-Team header.
const teamKey = 'weir.team'

/** activeTeam returns the team selected in this browser, or '' if none is selected. */
export function activeTeam(): string {
  try {
    return localStorage.getItem(teamKey) ?? ''
  } catch {
    return '' // localStorage is unavailable
  }
}

/** teamHeaders returns the headers with which a request acts for a team, by default the selected one. */
export function teamHeaders(team = activeTeam()): Record<string, string> {
  return team ? { 'Weir-Team': team } : {}
}

/** setActiveTeam stores the selected team and reloads the page, so that all data is fetched for that team. */
export function setActiveTeam(team: string) {
  try {
    if (team) localStorage.setItem(teamKey, team)
    else localStorage.removeItem(teamKey)
  } catch {
    return // Without localStorage the selection would not survive the reload.
  }
  location.reload()
}
