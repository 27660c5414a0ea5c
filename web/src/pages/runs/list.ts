import { useQueries, useQueryClient } from '@tanstack/react-query'
import { useCallback, useMemo, useRef, useState } from 'react'
import { type ApiError, type ApiResponse, get, useGet } from '../../api'

export type RunList = ApiResponse<'/runs'>
export type Summary = NonNullable<RunList['summaries']>[number]

/** Row is a top-level run, or a child run listed below its parent. */
export interface Row {
  run: Summary
  child: boolean
  /** The parameters that distinguish a child run from its siblings. */
  telling?: readonly string[]
}

const pageSize = 100
const maxChildren = 1000
/** The number of parameters that the server selects because they distinguish the runs. */
export const maxTelling = 3
const order = 'number desc'

/**
 * useRuns fetches the visible pages of the runs that match a filter. Runs submitted after the first response are only
 * counted until showNew is called, so that rows do not move under the pointer.
 */
export function useRuns(filter: string, columns: readonly string[]) {
  const client = useQueryClient()
  const [range, setRange] = useState<[number, number]>([0, 0])
  const [opened, setOpened] = useState<ReadonlySet<string>>(new Set())
  const listKey = `${filter}\n${columns.join()}`
  // The first response pins the newest run to list, and the parameters that distinguish the runs (telling).
  const pinned = useRef<{ listKey: string; newest?: number; telling?: string[] }>({ listKey })
  if (pinned.current.listKey !== listKey) pinned.current = { listKey }

  const fetchPage = async (skip: number, signal?: AbortSignal): Promise<RunList> => {
    const pin = pinned.current
    const response = await get(
      '/runs',
      {
        summaries: true,
        limit: pageSize,
        skip,
        filter,
        order,
        newest: pin.newest,
        columns: [...columns, ...(pin.telling ?? [])],
        telling: pin.telling ? 0 : maxTelling,
      },
      signal,
    )
    pin.newest ??= response.newest
    pin.telling ??= response.telling ?? []
    return { ...response, newest: pin.newest, telling: pin.telling }
  }
  const query = (page: number) => ({
    queryKey: ['/runs', { filter, columns, page }],
    queryFn: ({ signal }: { signal: AbortSignal }) => fetchPage(page * pageSize, signal),
  })
  const first = useQueries({ queries: [query(0)] })[0] as { data?: RunList; error: ApiError | null }
  const total = first.data?.total ?? 0
  const from = Math.max(1, Math.floor(range[0] / pageSize))
  const to = first.data ? Math.min(Math.ceil(range[1] / pageSize), Math.ceil(total / pageSize)) : 0
  const numbers = Array.from({ length: Math.max(0, to - from) }, (_, i) => from + i)
  const others = useQueries({ queries: numbers.map(query), combine: (results) => results.map(({ data }) => data) })

  // Count the runs submitted since then. The change feed invalidates this query.
  const newest = first.data?.newest ?? 0
  const newRuns = useGet('/runs', { summaries: true, limit: 1, after: newest, filter }, { enabled: newest > 0 })
  const showNew = useCallback(() => {
    pinned.current.newest = undefined
    void client.invalidateQueries({ queryKey: ['/runs'] })
  }, [client])

  const ids = useMemo(() => [...opened], [opened])
  const children = useQueries({
    queries: ids.map((id) => ({
      queryKey: ['/runs', { of: id, columns, telling: pinned.current.telling }],
      queryFn: ({ signal }: { signal: AbortSignal }) =>
        get(
          '/runs',
          {
            summaries: true,
            children: true,
            telling: maxTelling,
            limit: maxChildren,
            filter: `parent like '${id}/%' order by number`,
            columns: [...columns, ...(pinned.current.telling ?? [])],
          },
          signal,
        ),
    })),
    combine: (results) => results.map(({ data }) => data),
  })

  const rows = useMemo(() => {
    const rows: (Row | undefined)[] = new Array(total)
    const put = (page: number, response?: RunList) => {
      for (const [i, run] of (response?.summaries ?? []).entries()) rows[page * pageSize + i] = { run, child: false }
    }
    put(0, first.data)
    for (const [i, response] of others.entries()) put(from + i, response)
    for (const [i, list] of children.entries()) {
      const at = rows.findIndex((row) => row?.run.id === ids[i])
      if (at >= 0) rows.splice(at + 1, 0, ...(list?.summaries ?? []).map((run) => ({ run, child: true, telling: list?.telling })))
    }
    return rows
  }, [total, first.data, others, from, children, ids])

  return {
    error: first.error,
    data: first.data,
    rows,
    total,
    later: newRuns.data?.total ?? 0,
    letIn: showNew,
    telling: first.data?.telling ?? [],
    opened,
    toggle: (id: string) =>
      setOpened((before) => {
        const next = new Set(before)
        if (!next.delete(id)) next.add(id)
        return next
      }),
    show: useCallback((from: number, to: number) => setRange([from, to]), []),
  }
}
