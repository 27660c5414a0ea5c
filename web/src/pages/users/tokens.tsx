import { useMutation, useQueryClient } from '@tanstack/react-query'
import { type ApiError, remove, type Schemas, useGet } from '../../api'
import { Button, Command, Empty, Notice, QueryView, Time } from '../../ui'

type Token = Schemas['PersonToken']

/** Tokens lists the tokens that the caller may revoke. It shows their ids, never their secrets. */
export function Tokens() {
  const query = useGet('/tokens')
  return (
    <QueryView query={query}>
      {({ tokens = [] }) =>
        tokens.length === 0 ? (
          <Empty command="weir token create --user NAME">No tokens yet. Create one for each user and service account:</Empty>
        ) : (
          <>
            <ul className="users-tokens">
              <li className="users-head faint" aria-hidden>
                <span>User</span>
                <span>Token ID</span>
                <span>Scope</span>
                <span>Note</span>
                <span>Expiration</span>
              </li>
              {tokens.map((token) => (
                <Row key={token.id} token={token} />
              ))}
            </ul>
            <Command line="weir token create" />
          </>
        )
      }
    </QueryView>
  )
}

function Row({ token: { id = '', person, note, at_most: maxRole, team, expires_at: until } }: { token: Token }) {
  const client = useQueryClient()
  const revoke = useMutation<unknown, ApiError>({
    mutationFn: () => remove('/tokens/{id}', { id }),
    onSettled: () => client.invalidateQueries(),
  })
  return (
    <li>
      <b>{person}</b>
      <span className="mono faint">{id}</span>
      <span>
        {maxRole && maxRole !== 'unspecified' ? `limited to ${maxRole}` : 'same roles as the user'}
        {team && ` in ${team}`}
      </span>
      <span className="faint">{note}</span>
      <span>
        {until ? (
          <>
            expires <Time at={until} />
          </>
        ) : (
          'never expires'
        )}
      </span>
      <Button
        kind="quiet"
        busy={revoke.isPending && 'Revoking…'}
        onClick={() => revoke.mutate()}
        title={`weir token rm ${id}`}
        name={`Revoke token ${id} of ${person}`}
      >
        Revoke
      </Button>
      {revoke.error && <Notice kind="error">{revoke.error.message}</Notice>}
    </li>
  )
}
