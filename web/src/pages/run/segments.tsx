// The newest files of a streaming training job.
import type { Schemas } from '../../api'
import { formatNumber, Notice } from '../../ui'
import type { Step } from './types'

const shown = 8

/** The file name, with the key=value directories that contain it. */
function shortName(path: string) {
  return /(?:[^/]+=[^/]*\/)*[^/]*$/.exec(path.split('?')[0] ?? path)?.[0] ?? path
}

function describe(stream: Schemas['Stream'], { number = 0, records = 0, problem, warning }: Schemas['Segment']) {
  if (stream.removed?.includes(number)) return 'removed'
  if (problem) return `broken: ${problem}`
  if (warning) return `warning: ${warning}`
  const loss = stream.losses?.find(({ first_segment: first = 0, last_segment: last = 0 }) => first <= number && number <= last)?.loss
  return `${formatNumber(records)} records${records && loss !== undefined ? `, loss ${Number(loss).toPrecision(3)}` : ''}`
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
      {stream.spikes?.slice(-1).map(({ first_segment: number, loss = 0, usual = 0 }) => (
        <Notice key={number}>
          Segment {number} has a loss spike: {Number(loss).toPrecision(3)}, against {Number(usual).toPrecision(3)} for the segments before
          it. If its data is wrong, run <code>{`weir run retry ${run} --without ${number}`}</code>.
        </Notice>
      ))}
      {newest.map((segment) => (
        <p key={segment.number} className="faint" title={segment.name}>
          {segment.number}. {shortName(segment.name ?? '')}: {describe(stream, segment)}
        </p>
      ))}
    </section>
  )
}
