export { type Caller, type Role, useCaller } from './caller'
export {
  ApiError,
  type ApiResponse,
  apiURL,
  type Body,
  get,
  getStart,
  type Parameters,
  post,
  put,
  remove,
  type Schemas,
} from './client'
export { type Connection, useConnection } from './connection'
export { type GetOptions, prefetch, useGet, usePost } from './hooks'
export { activeTeam, setActiveTeam, teamHeaders } from './team'
