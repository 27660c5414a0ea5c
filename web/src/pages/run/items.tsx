// The items of a large loop, which the run does not contain, one page at a time.
import { type ReactNode, useState } from 'react'
import { useGet } from '../../api/hooks'
import { Button, formatNumber, Notice } from '../../ui'
import type { Step } from './types'

export type Item = NonNullable<NonNullable<Step['children']>['list']>[number]

const pageSize = 20

export function LoopItems({ run, step, render }: { run: string; step: Step; render: (item: Item) => ReactNode }) {
  const [failedOnly, setFailedOnly] = useState(false)
  const [starts, setStarts] = useState<number[]>([]) // of the pages after the first, up to the current one
  const { data, error } = useGet('/runs/{run}/items', { run, step: step.name, failed: failedOnly, start: starts.at(-1), limit: pageSize })
  const { pages, list = [] } = step.children ?? {}
  const count = (state: Item['state']) => list.filter((item) => item.state === state).length
  const failed = (pages?.failed ?? 0) + count('failed')
  const next = data?.next
  return (
    <section aria-label="Items">
      <p>
        {formatNumber(pages?.total ?? 0)} items: {formatNumber((pages?.succeeded ?? 0) + count('succeeded'))} succeeded,{' '}
        {formatNumber(failed)} failed, {formatNumber(count('running'))} active
      </p>
      <div className="run-items">
        <Button disabled={starts.length === 0} onClick={() => setStarts(starts.slice(0, -1))}>
          Previous
        </Button>
        <Button disabled={!next} onClick={() => next && setStarts([...starts, next])}>
          Next
        </Button>
        <label>
          <input
            type="checkbox"
            checked={failedOnly}
            onChange={(event) => {
              setFailedOnly(event.target.checked)
              setStarts([])
            }}
          />{' '}
          Only failed
        </label>
      </div>
      {error && <Notice kind="error">{error.message}</Notice>}
      <ul>{data?.items?.map(render)}</ul>
    </section>
  )
}
