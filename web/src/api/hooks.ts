import { type QueryClient, useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { type ApiError, type ApiResponse, type Body, get, type Parameters, type PathOf, post } from './client'

export interface GetOptions {
  /** If false, the request is not sent. */
  enabled?: boolean
  /** The polling interval in milliseconds, for data that the change feed does not cover. */
  pollMs?: number
}

const keyOf = (path: string, parameters?: object) => [path, parameters ?? {}]

/**
 * useGet fetches and caches a GET response. Cached data is returned immediately and refetched in the background, also
 * whenever the change feed invalidates it. `data` keeps its last value while `error` is set.
 */
export function useGet<P extends PathOf<'get'>>(path: P, parameters?: Parameters<P>, options: GetOptions = {}) {
  return useQuery<ApiResponse<P>, ApiError>({
    queryKey: keyOf(path, parameters as object),
    queryFn: ({ signal }) => get(path, parameters, signal),
    enabled: options.enabled ?? true,
    refetchInterval: options.pollMs,
  })
}

/** prefetch fills the cache, typically on hover, so that the data is ready when the user clicks. */
export function prefetch<P extends PathOf<'get'>>(client: QueryClient, path: P, parameters?: Parameters<P>) {
  return client.prefetchQuery({
    queryKey: keyOf(path, parameters as object),
    queryFn: ({ signal }) => get(path, parameters, signal),
    staleTime: 10_000,
  })
}

/**
 * usePost returns a mutation, started by `mutate({parameters, body})`, that invalidates all queries once it settles.
 */
export function usePost<P extends PathOf<'post'>>(path: P) {
  const client = useQueryClient()
  return useMutation<ApiResponse<P, 'post'>, ApiError, { parameters?: Parameters<P, 'post'>; body?: Body<P>; team?: string }>({
    mutationFn: ({ parameters, body, team }) => post(path, parameters, body, team),
    onSettled: () => client.invalidateQueries(),
  })
}
