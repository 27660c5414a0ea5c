import { useCaller, useGet } from '../../api'
import { Command, Empty, Page, QueryView, useParameter } from '../../ui'
import { Audit } from './audit'
import './users.css'
import { Teams } from './teams'
import { Tokens } from './tokens'

/** Users is the page for teams and roles, tokens and the audit log. */
export default function Users() {
  const caller = useCaller()
  const [tab, setTab] = useParameter('tab', 'teams')
  const query = useGet('/teams')
  const teams = query.data?.teams ?? []
  const users = new Set(teams.flatMap((team) => Object.keys(team.members ?? {})))
  const count = (n: number, singular: string, plural: string) => `${n} ${n === 1 ? singular : plural}`
  const tabs = { teams: 'Teams', tokens: 'Tokens', ...(caller.hasRole('admin') && { audit: 'Audit log' }) }
  return (
    <Page title="Users" sentence={query.data && `${count(users.size, 'member', 'members')} in ${count(teams.length, 'team', 'teams')}.`}>
      <div className="users-tabs" role="tablist">
        {Object.entries(tabs).map(([name, label]) => (
          <button key={name} type="button" role="tab" aria-selected={tab === name} onClick={() => setTab(name)}>
            {label}
          </button>
        ))}
      </div>
      {tab === 'tokens' && <Tokens />}
      {tab === 'audit' && <Audit />}
      {tab === 'teams' && (
        <QueryView query={query}>
          {() => (
            <>
              {users.size === 0 && (
                <Empty command="weir token create --user NAME">
                  No users yet: all clients authenticate with the cluster secret. Create a token for each user and service account:
                </Empty>
              )}
              <Teams teams={teams} />
              {caller.hasClusterRole('admin') && users.size > 0 && <Command line="weir token create --user NAME --team TEAM" />}
            </>
          )}
        </QueryView>
      )}
    </Page>
  )
}
