// The signed-in user and their roles. Pages use these to hide actions that the server would deny.
import type { Schemas } from './client'
import { useGet } from './hooks'

export type Role = 'viewer' | 'submitter' | 'operator' | 'admin'

const roleOrder: (string | undefined)[] = ['viewer', 'submitter', 'operator', 'admin']

/** includesRole reports whether the held role grants at least the permissions of the required one. */
export function includesRole(held: string | undefined, role: Role): boolean {
  return roleOrder.indexOf(held) >= roleOrder.indexOf(role)
}

export interface Caller extends NonNullable<Partial<Schemas['GetCallerResponse']>> {
  /** Reports whether the user has a role in the given team or, if team is omitted, in any team. */
  hasRole: (role: Role, team?: string) => boolean
  /** Reports whether the user has a cluster-wide role, which covers nodes, users and storage. */
  hasClusterRole: (role: Role) => boolean
}

/** useCaller returns the signed-in user. All role checks are false until the first response arrives. */
export function useCaller(): Caller {
  const { data } = useGet('/me')
  const hasClusterRole = (role: Role) => includesRole(data?.everywhere, role)
  const hasRole = (role: Role, team?: string) =>
    hasClusterRole(role) || Object.entries(data?.rights ?? {}).some(([name, held]) => (!team || team === name) && includesRole(held, role))
  return { ...data, hasRole, hasClusterRole }
}
