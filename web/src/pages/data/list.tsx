import { useQueryClient } from '@tanstack/react-query'
import { useLocation } from 'wouter'
import { prefetch, type Schemas, useGet } from '../../api'
import { Bytes, type Column, Empty, Notice, Page, QueryView, Table, Time } from '../../ui'
import { DropZone, FileButton } from './filepicker'
import { datasetName, useUpload } from './upload'

type Version = Schemas['NamedVersion']

/** newestOf returns the latest version of each name, most recently created first. */
export function newestOf(versions: Version[]): Version[] {
  const newest = new Map<string, Version>()
  for (const item of versions) {
    const known = newest.get(item.name ?? '')
    if (!known || (known.version ?? 0) < (item.version ?? 0)) newest.set(item.name ?? '', item)
  }
  return [...newest.values()].sort((a, b) => (b.created_at ?? '').localeCompare(a.created_at ?? ''))
}

const columns: Column<Version>[] = [
  { key: 'name', head: 'Name', cell: (v) => v.name, width: 'minmax(100px, 2fr)' },
  { key: 'version', head: 'Version', cell: (v) => v.version, align: 'right', width: '60px' },
  { key: 'size', head: 'Size', cell: (v) => <Bytes value={v.bytes} />, align: 'right', width: '80px' },
  { key: 'time', head: 'Updated', cell: (v) => <Time at={v.created_at} />, width: '110px' },
]

export function DatasetList() {
  const query = useGet('/versions', { kind: 'data' })
  const client = useQueryClient()
  const [, navigate] = useLocation()
  const { upload, busy, error } = useUpload('/data/{name}/{file}')
  const add = async (file: File) => {
    const name = datasetName(file.name)
    if (await upload(file, { name, file: file.name })) navigate(`/data/${encodeURIComponent(name)}`)
  }
  const names = newestOf(query.data?.versions ?? [])
  const sentence =
    names.length > 0 && `${names.length} registered ${names.length === 1 ? 'dataset' : 'datasets'}. Workflows refer to datasets by name.`
  return (
    <Page
      title="Datasets"
      sentence={sentence}
      actions={
        <FileButton kind="full" busy={busy} onFile={add}>
          Upload dataset
        </FileButton>
      }
    >
      {error && <Notice kind="error">{error}</Notice>}
      <DropZone label="Drop a file to create a dataset" onFile={add}>
        <QueryView query={query}>
          {() =>
            names.length === 0 ? (
              <Empty command="weir data add clicks clicks.csv">
                No datasets yet. A dataset is a named, versioned table for workflows to train on. Drop a file here, or add one with the CLI:
              </Empty>
            ) : (
              <Table
                name="Datasets"
                rows={names}
                columns={columns}
                rowKey={(v) => v.name ?? ''}
                href={(v) => `/data/${encodeURIComponent(v.name ?? '')}`}
                onHover={(v) => void prefetch(client, '/data/{data}/profile', { data: `${v.name}@${v.version}` })}
              />
            )
          }
        </QueryView>
      </DropZone>
    </Page>
  )
}
