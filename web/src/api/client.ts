// A typed client for the public HTTP API at /api/v1. The types derive from the OpenAPI document.

import { markReachable, markUnreachable } from './connection'
import type { components, paths } from './schema'
import { teamHeaders } from './team'

export type Schemas = components['schemas']

const prefix = '/api/v1'
type Prefixed = keyof paths & string
type StripPrefix<P> = P extends `/api/v1${infer Rest}` ? Rest : never
type Method = 'get' | 'post' | 'put' | 'delete'
// An intersection with Prefixed would exceed the size limit of unions.
type Operation<P extends string, V extends Method> = `/api/v1${P}` extends infer Full extends Prefixed ? paths[Full][V] : never

/** PathOf is the union of the paths that support an HTTP method, such as '/runs/{run}/cancel'. */
export type PathOf<V extends Method> = { [P in Prefixed]: paths[P][V] extends object ? StripPrefix<P> : never }[Prefixed]
/** ApiResponse is the body of an endpoint's 200 response. */
export type ApiResponse<P extends string, V extends Method = 'get'> =
  Operation<P, V> extends { responses: { 200: { content: infer Content } } } ? Content[keyof Content] : undefined
type Part<T, K extends string> = T extends { [k in K]?: infer Value } ? (Value extends object ? Value : unknown) : unknown
type ParametersOf<O> = O extends { parameters: infer Q } ? Part<Q, 'path'> & Part<Q, 'query'> : unknown
/** Parameters combines an endpoint's path and query parameters: {run: '7', limit: 5}. */
export type Parameters<P extends string, V extends Method = 'get'> = ParametersOf<Operation<P, V>>
/** Body is an endpoint's JSON request body. */
export type Body<P extends string, V extends Method = 'post'> =
  Operation<P, V> extends { requestBody?: { content: { 'application/json': infer Content } } } ? Partial<Content> : Record<string, never>

/** ApiError is a failed request. Its message can be shown to the user. */
export class ApiError extends Error {
  constructor(
    message: string,
    /** The API's error code, such as "not_found", or "unreachable" if there was no response. */
    readonly code: string,
    readonly status: number,
  ) {
    super(message)
  }
}

/** apiURL substitutes parameters into a path template and appends the remaining ones as a query string. */
export function apiURL(path: string, parameters: object = {}): string {
  const search = new URLSearchParams()
  let url = path
  for (const [name, value] of Object.entries(parameters)) {
    if (value === undefined || value === null || value === '') continue
    if (url.includes(`{${name}}`)) url = url.replace(`{${name}}`, encodeURIComponent(String(value)))
    else if (Array.isArray(value)) for (const item of value) search.append(name, String(item))
    else search.set(name, String(value))
  }
  const query = search.toString()
  return prefix + url + (query ? `?${query}` : '')
}

/** redirectToLogin opens the login page, which returns to the current URL afterward. */
export function redirectToLogin() {
  const { pathname, search, hash } = location
  location.replace(`/login?${new URLSearchParams({ to: pathname + search + hash })}`)
}

/** request returns a successful response, whose body is still unread, or throws an ApiError. */
async function request(
  method: Method,
  path: string,
  parameters?: object,
  body?: unknown,
  signal?: AbortSignal,
  team?: string,
): Promise<Response> {
  let response: Response
  const headers = teamHeaders(team)
  if (body !== undefined && !(body instanceof Blob)) headers['Content-Type'] = 'application/json'
  try {
    response = await fetch(apiURL(path, parameters), {
      method: method.toUpperCase(),
      headers,
      body: body === undefined ? undefined : body instanceof Blob ? body : JSON.stringify(body),
      signal,
    })
  } catch (error) {
    if (signal?.aborted) throw error
    markUnreachable()
    throw new ApiError('Cannot reach the cluster.', 'unreachable', 0)
  }
  if (response.ok) {
    markReachable()
    return response
  }
  const { error, code } = (await parse(response)) as { error?: string; code?: string }
  if (response.status === 401) redirectToLogin()
  if (response.status === 503 || response.status === 502) markUnreachable(undefined, error)
  else markReachable()
  throw new ApiError(error || `${response.status} ${response.statusText}`, code || 'unknown', response.status)
}

async function parse(response: Response): Promise<unknown> {
  const text = await response.text()
  try {
    return text ? JSON.parse(text) : {}
  } catch {
    return { error: text }
  }
}

const send = (method: Method, path: string, parameters?: object, body?: unknown, signal?: AbortSignal) =>
  request(method, path, parameters, body, signal).then(parse)

/** getStart downloads at most limit bytes of a response and cancels the rest. more reports whether there was a rest. */
export async function getStart<P extends PathOf<'get'>>(path: P, parameters: Parameters<P>, limit: number, signal?: AbortSignal) {
  const reader = (await request('get', path, parameters as object, undefined, signal)).body?.getReader()
  const chunks = []
  let size = 0
  while (reader && size <= limit) {
    const { value } = await reader.read()
    if (!value) break
    chunks.push(value)
    size += value.length
  }
  await reader?.cancel()
  return { bytes: new Uint8Array(await new Blob(chunks).slice(0, limit).arrayBuffer()), more: size > limit }
}

/** get sends a GET request: get('/runs/{run}', {run: '7'}). */
export function get<P extends PathOf<'get'>>(path: P, parameters?: Parameters<P>, signal?: AbortSignal): Promise<ApiResponse<P>> {
  return send('get', path, parameters as object, undefined, signal) as Promise<ApiResponse<P>>
}

/** post sends a POST request: post('/runs/{run}/cancel', {run: '7'}, {}). It acts for team, or else for the selected team. */
export function post<P extends PathOf<'post'>>(
  path: P,
  parameters?: Parameters<P, 'post'>,
  body?: Body<P>,
  team?: string,
): Promise<ApiResponse<P, 'post'>> {
  return request('post', path, parameters as object, body ?? {}, undefined, team).then(parse) as Promise<ApiResponse<P, 'post'>>
}

/** put sends a PUT request. A Blob body is sent unchanged, any other body as JSON. */
export function put<P extends PathOf<'put'>>(
  path: P,
  parameters: Parameters<P, 'put'>,
  body?: Blob | object,
): Promise<ApiResponse<P, 'put'>> {
  return send('put', path, parameters as object, body ?? {}) as Promise<ApiResponse<P, 'put'>>
}

/** remove sends a DELETE request. */
export function remove<P extends PathOf<'delete'>>(path: P, parameters: Parameters<P, 'delete'>): Promise<ApiResponse<P, 'delete'>> {
  return send('delete', path, parameters as object) as Promise<ApiResponse<P, 'delete'>>
}
