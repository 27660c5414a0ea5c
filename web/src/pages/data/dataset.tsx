import { type Schemas, useGet } from '../../api'
import { Histogram } from '../../chart'
import {
  Button,
  type Column,
  Command,
  formatNumber,
  formatPercent,
  formatTime,
  Notice,
  Page,
  QueryView,
  Table,
  useNarrow,
  useParameter,
} from '../../ui'
import { DropZone, FileButton } from './filepicker'
import { useUpload } from './upload'

type DataColumn = Schemas['DataColumn']
type Profile = Schemas['InspectDataResponse']

const isTime = (c: DataColumn) => c.type === 'date' || c.type === 'time'

/** formatBound formats a histogram bin boundary as a date or a number. */
function formatBound(c: DataColumn, value: number): string {
  return isTime(c) ? new Date(value * 1000).toISOString().slice(0, 10) : formatNumber(value)
}

/** Distribution shows a histogram for numeric and time columns, and the most frequent values for other columns. */
function Distribution({ column, records }: { column: DataColumn; records: number }) {
  const { histogram, frequent = [], name = '' } = column
  if (histogram?.shares?.length) {
    const from = Number(histogram.from)
    const width = (Number(histogram.to) - from) / histogram.shares.length
    const bars = histogram.shares.map((part, i) => ({
      name:
        width > 0
          ? `${formatBound(column, from + i * width)} to ${formatBound(column, from + (i + 1) * width)}`
          : formatBound(column, from),
      value: Math.round(Number(part) * records),
    }))
    return <Histogram name={name} bars={bars} />
  }
  if (column.type === 'structure' || frequent.length === 0) return null
  const known = frequent.reduce((sum, value) => sum + (value.records ?? 0), 0)
  const rest = Math.max(0, records - (column.missing ?? 0) - known)
  const labels = frequent.map((value) => `${value.value}: ${formatPercent((value.records ?? 0) / records)}`)
  return (
    <span className="data-shares" role="img" aria-label={`${name}: ${labels.join(', ')}`} title={labels.join('\n')}>
      {frequent.map((value) => (
        <i key={value.value} style={{ flexGrow: value.records }} />
      ))}
      {rest > 0 && <i data-rest style={{ flexGrow: rest }} />}
    </span>
  )
}

/** rangeOf summarizes a column by its minimum and maximum, or by its most frequent values. */
function rangeOf(c: DataColumn): string {
  if (c.min !== undefined && c.max !== undefined)
    return c.min === c.max ? formatNumber(Number(c.min)) : `${formatNumber(Number(c.min))} to ${formatNumber(Number(c.max))}`
  if (isTime(c) && c.histogram) return `${formatBound(c, Number(c.histogram.from))} to ${formatBound(c, Number(c.histogram.to))}`
  return (c.frequent ?? []).map((value) => value.value).join(', ')
}

const columnsOf = (records: number, narrow: boolean): Column<DataColumn>[] => {
  const all = allColumns(records)
  return narrow ? all.filter(({ key }) => ['name', 'spread', 'range'].includes(key)) : all
}

const allColumns = (records: number): Column<DataColumn>[] => [
  { key: 'name', head: 'Column', cell: (c) => <span title={c.name}>{c.name || '(unnamed)'}</span>, width: 'minmax(72px, 1.2fr)' },
  { key: 'type', head: 'Type', cell: (c) => <span className="type">{c.type || 'empty'}</span>, width: '60px' },
  { key: 'spread', head: 'Distribution', cell: (c) => <Distribution column={c} records={records} />, width: '120px' },
  { key: 'range', head: 'Values', cell: (c) => <span title={rangeOf(c)}>{rangeOf(c)}</span>, width: 'minmax(0, 2fr)' },
  {
    key: 'distinct',
    head: 'Distinct',
    cell: (c) => (c.type === 'structure' ? '' : `${c.estimated ? '≈ ' : ''}${formatNumber(c.distinct ?? 0)}`),
    align: 'right',
    width: '72px',
  },
  { key: 'missing', head: 'Missing', cell: (c) => (c.missing ? formatPercent(c.missing / records) : ''), align: 'right', width: '60px' },
]

export function Dataset({ name }: { name: string }) {
  const [version, setVersion] = useParameter('version')
  const versions = useGet('/versions', { kind: 'data', name })
  const data = version ? `${name}@${version}` : name
  const query = useGet('/data/{data}/profile', { data })
  const narrow = useNarrow()
  const { upload, busy, error } = useUpload('/data/{name}/{file}')
  const add = async (file: File) => {
    if (await upload(file, { name, file: file.name })) {
      setVersion('')
      await Promise.all([versions.refetch(), query.refetch()])
    }
  }
  const all = [...(versions.data?.versions ?? [])].reverse()
  const profile: Profile | undefined = query.data
  const records = profile?.records ?? 0
  // Columns with warnings come first, the rest in file order.
  const columns = profile?.columns ?? []
  const flagged = columns.filter((c) => c.remarks?.length)
  const sorted = [...flagged, ...columns.filter((c) => !c.remarks?.length)]
  return (
    <Page
      title={name}
      sentence={profile?.summary}
      actions={
        <>
          {all.length > 0 && (
            <select
              className="data-versions"
              aria-label="Version"
              value={version || String(all[0]?.version)}
              onChange={(event) => setVersion(event.target.value)}
            >
              {all.map((item) => (
                <option key={item.version} value={String(item.version)}>
                  {`Version ${item.version}${item.aliases?.length ? `, ${item.aliases.join(', ')}` : ''}, ${formatTime(item.created_at ?? '')}`}
                </option>
              ))}
            </select>
          )}
          <FileButton busy={busy} onFile={add}>
            Upload new version
          </FileButton>
          {profile?.workflow && (
            <Button
              kind="full"
              href={`/new?data=${encodeURIComponent(profile.data ?? name)}`}
              title="Generate a starter workflow for this dataset"
            >
              Train a model
            </Button>
          )}
        </>
      }
    >
      {error && <Notice kind="error">{error}</Notice>}
      <DropZone label={`Drop a file to create a new version of ${name}`} onFile={add}>
        <QueryView query={query} rows={12}>
          {() => (
            <>
              {flagged.length > 0 && (
                <dl className="data-remarks">
                  {flagged.slice(0, 8).map((c) => (
                    <Remark key={c.name} column={c} />
                  ))}
                </dl>
              )}
              {(profile?.notes?.length ?? 0) > 0 && (
                <ul className="data-notes">
                  {profile?.notes?.map((note) => (
                    <li key={note}>{note}</li>
                  ))}
                </ul>
              )}
              {profile?.problem && <Notice>{`Cannot generate a starter workflow: ${profile.problem}`}</Notice>}
              <div className="data-columns">
                <Table name="Columns" rows={sorted} columns={columnsOf(records, narrow)} rowKey={(c) => c.name ?? ''} />
              </div>
            </>
          )}
        </QueryView>
        <p style={{ marginTop: 24 }}>
          <Command line={`weir data inspect ${profile?.data ?? name}`} /> <Command line={`weir data add ${name} FILE`} />
        </p>
      </DropZone>
    </Page>
  )
}

function Remark({ column }: { column: DataColumn }) {
  return (
    <>
      <dt title={column.name}>{column.name || '(unnamed)'}</dt>
      <dd>{column.remarks?.join('. ')}</dd>
    </>
  )
}
