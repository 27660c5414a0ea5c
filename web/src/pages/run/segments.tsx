// The newest files of a streaming training job.
import { formatNumber } from '../../ui'
import type { Step } from './types'

const shown = 8

/** The file name, with the key=value directories that contain it. */
function shortName(path: string) {
  return /(?:[^/]+=[^/]*\/)*[^/]*$/.exec(path.split('?')[0] ?? path)?.[0] ?? path
}

export function Segments({ step, run }: { step: Step; run?: number }) {
  const { stream } = step
  if (!stream) return null
  const newest = (stream.segments ?? []).slice(-shown).reverse()
  return (
    <section aria-label="Segments">
      <p className="faint">
        {stream.ended ? 'Stream ended' : 'Following a stream'}: {formatNumber(stream.count ?? 0)} segments,{' '}
        {formatNumber(stream.broken ?? 0)} broken; {formatNumber(stream.records ?? 0)} records, {formatNumber(stream.bad_records ?? 0)}{' '}
        invalid. For the full list, run <code>weir run segments {run}</code>.
      </p>
      {newest.map(({ number = 0, name = '', records = 0, problem }) => (
        <p key={number} className="faint" title={name}>
          {number}. {shortName(name)}:{' '}
          {stream.removed?.includes(number) ? 'removed' : problem ? `broken: ${problem}` : `${formatNumber(records)} records`}
        </p>
      ))}
    </section>
  )
}
