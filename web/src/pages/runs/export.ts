import { get } from '../../api'
import type { Summary } from './list'

const pageSize = 1000

/** tableOfRuns returns a header and a record for each run that matches a filter, with all parameters, metrics and tags. */
export async function tableOfRuns(filter: string): Promise<unknown[][]> {
  const runs: Summary[] = []
  let token: string | undefined
  do {
    const page = await get('/runs', { summaries: true, limit: pageSize, filter, order: 'number desc', page_token: token })
    runs.push(...(page.summaries ?? []))
    token = page.next_page_token
  } while (token)
  const attributes = [
    'number',
    'id',
    'workflow',
    'name',
    'state',
    'user',
    'note',
    'submitted_at',
    'started_at',
    'ended_at',
    'not_exact',
  ] as const
  const fields = (['metrics', 'params', 'tags'] as const).flatMap((kind) =>
    [...new Set(runs.flatMap((run) => Object.keys(run[kind] ?? {})))].sort().map((name) => ({ kind, name })),
  )
  const header = [...attributes, ...fields.map(({ kind, name }) => `${kind}.${name}`)]
  return [header, ...runs.map((run) => [...attributes.map((name) => run[name]), ...fields.map(({ kind, name }) => run[kind]?.[name])])]
}
