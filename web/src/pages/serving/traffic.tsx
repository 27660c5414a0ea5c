import { useMemo } from 'react'
import { type Schemas, useGet } from '../../api'
import { Curves, type Mark, type Series, useZoom, type Zoom } from '../../chart'
import { Empty, QueryView, useParameter } from '../../ui'
import { eventName, keyOf, paintsFor, toNumber, versionName } from './format'

type Loads = Schemas['VersionLoads']
type Note = Schemas['DeploymentNote']

const spans = [
  { name: '10 min', seconds: '600' },
  { name: '1 h', seconds: '3600' },
  { name: '6 h', seconds: '21600' },
]

/** TrafficCharts plots each version's throughput, p99 latency and, if there are any, errors on a shared time axis. */
export function TrafficCharts({ name, command, notes }: { name: string; command?: string; notes: Note[] }) {
  const [span, setSpan] = useParameter('span', '3600')
  const [zoom, setZoom] = useZoom()
  const query = useGet('/deployments/{name}/load', { name, seconds: Number(span) }, { pollMs: 10_000 })
  const data = query.data
  const charts = useMemo(() => {
    const times = (data?.times ?? []).map((seconds) => seconds * 1000)
    const paints = paintsFor(data?.versions ?? [])
    const curves = (value: (v: Loads, i: number) => number): Series[] =>
      (data?.versions ?? []).map((v) => ({
        key: keyOf(v),
        paint: paints.get(keyOf(v)),
        name: versionName(v, name),
        x: times,
        y: times.map((_, i) => value(v, i)),
      }))
    const hasRequests = (v: Loads, i: number) => toNumber(v.p99_seconds?.[i]) > 0
    const errors = [
      { title: 'Errors (5xx, 429)', unit: '%', series: curves((v, i) => 100 * (toNumber(v.failed?.[i]) + toNumber(v.refused?.[i]))) },
      { title: 'Invalid requests (4xx)', unit: '%', series: curves((v, i) => 100 * toNumber(v.rejected?.[i])) },
    ]
    return [
      { title: 'Throughput', unit: 'requests/s', series: curves((v, i) => toNumber(v.requests_per_second?.[i])) },
      {
        title: 'p99 latency',
        unit: 'ms',
        series: curves((v, i) => (hasRequests(v, i) ? 1000 * toNumber(v.p99_seconds?.[i]) : Number.NaN)),
      },
      ...errors.filter(({ series }) => series.some(({ y }) => Array.from(y).some((value) => value > 0))),
    ]
  }, [data, name])
  const first = (data?.times?.[0] ?? 0) * 1000
  const last = (data?.times?.at(-1) ?? 0) * 1000
  const fullRange = useMemo<Zoom>(() => (first < last ? [first, last] : undefined), [first, last]) // shared by all charts
  const marks: Mark[] = notes
    .filter((note) => note.time && Date.parse(note.time) >= first)
    .map((note) => ({ at: Date.parse(note.time ?? ''), kind: 'checkpoint', message: `version ${note.version}: ${eventName(note.what)}` }))
  return (
    <section aria-label="Traffic">
      <div className="serving-heading">
        <h2>Traffic {first > 0 && charts.length === 2 && <span className="faint">no errors or invalid requests in this range</span>}</h2>
        <span className="serving-spans">
          {spans.map(({ name, seconds }) => (
            <button key={seconds} type="button" aria-pressed={span === seconds} onClick={() => setSpan(seconds)}>
              {name}
            </button>
          ))}
        </span>
      </div>
      <QueryView query={query}>
        {() =>
          (data?.times?.length ?? 0) === 0 ? (
            <Empty command={command}>No requests in this time range. Charts appear about 10 seconds after the first request.</Empty>
          ) : (
            <div className="serving-charts">
              {charts.map((chart, i) => (
                <Curves
                  key={chart.title}
                  {...chart}
                  x="time"
                  zero
                  peaks
                  height={140}
                  group="load"
                  zoom={zoom ?? fullRange}
                  onZoom={setZoom}
                  marks={marks}
                  legend={i === 0}
                />
              ))}
            </div>
          )
        }
      </QueryView>
    </section>
  )
}
