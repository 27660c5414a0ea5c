// Previews of a run's files. Their content is untrusted, so it only ever becomes text nodes and data: images; it is
// never parsed as HTML, and it cannot cause a request.
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { type ApiError, getStart, type Schemas, useGet } from '../../../api'
import { Button, Command, DataTable, Dialog, Empty, formatBytes, formatNumber, Notice, QueryView, Skeleton } from '../../../ui'
import { decodeText, type FileRef, imageType, indentJSON, isTable } from './content'
import { Markdown } from './markdown'
import './preview.css'

const maxImageBytes = 16 << 20
const maxTextBytes = 256 << 10

export interface PreviewProps {
  file: FileRef
  /** The download URL. */
  href: string
  onPrevious?: () => void
  onNext?: () => void
  onClose: () => void
}

/** Preview is a dialog that shows a file, or its start. */
export default function Preview({ file, href, onPrevious, onNext, onClose }: PreviewProps) {
  const type = imageType(file)
  return (
    <Dialog title={file.output} onClose={onClose} wide>
      <div className="preview-tools">
        <a className="button" href={href} download>
          Download{file.bytes !== undefined && ` (${formatBytes(file.bytes)})`}
        </a>
        <Command line={file.command} />
        <span />
        <Button kind="quiet" onClick={onPrevious} disabled={!onPrevious}>
          Previous
        </Button>
        <Button kind="quiet" onClick={onNext} disabled={!onNext}>
          Next
        </Button>
        {/* Closing the dialog natively returns the focus to the file's row. */}
        <form method="dialog">
          <Button kind="quiet" submit>
            Close
          </Button>
        </form>
      </div>
      <div key={file.output}>
        {type ? <Picture file={file} type={type} /> : isTable(file) ? <Records file={file} /> : <Text file={file} />}
      </div>
    </Dialog>
  )
}

/** useContent fetches at most limit bytes of a file and converts them. The result is dropped when the preview closes. */
function useContent<T>(
  { run, output }: FileRef,
  limit: number,
  convert: (bytes: Uint8Array<ArrayBuffer>, more: boolean) => T | Promise<T>,
) {
  return useQuery<T, ApiError>({
    queryKey: ['/files', { run, output, limit }],
    queryFn: async ({ signal }) => {
      const { bytes, more } = await getStart('/runs/{run}/files/{output}', { run, output }, limit, signal)
      return convert(bytes, more)
    },
    gcTime: 0,
    staleTime: Number.POSITIVE_INFINITY,
  })
}

function Picture({ file, type }: { file: FileRef; type: string }) {
  if ((file.bytes ?? 0) > maxImageBytes) return <Empty>Images larger than {formatBytes(maxImageBytes)} have no preview.</Empty>
  return <LoadedPicture file={file} type={type} />
}

// In an img element, an SVG image runs no scripts and loads no resources. A data: URL, unlike a blob: URL, does not have
// the console's origin, so the image has no access to the session even if the user opens it in a new tab.
function LoadedPicture({ file, type }: { file: FileRef; type: string }) {
  const query = useContent(file, maxImageBytes, (bytes) => dataURL(new Blob([bytes], { type })))
  const [invalid, setInvalid] = useState(false)
  if (invalid) return <Empty>This file is not a valid image.</Empty>
  return (
    <QueryView query={query}>
      {(url) => <img className="preview-image" src={url} alt={file.name} onError={() => setInvalid(true)} />}
    </QueryView>
  )
}

function dataURL(blob: Blob): Promise<string> {
  return new Promise((resolve, reject) => {
    const reader = new FileReader()
    reader.onload = () => resolve(reader.result as string)
    reader.onerror = () => reject(reader.error)
    reader.readAsDataURL(blob)
  })
}

/** Records shows the start of a table. If the server cannot read the file as a table, it falls back to text. */
function Records({ file }: { file: FileRef }) {
  const { data, error } = useGet('/runs/{run}/table', { run: file.run, output: file.output })
  if (!data && !error) return <Skeleton />
  if (!data)
    return (
      <>
        <Notice>Cannot show this as a table: {error?.message}</Notice>
        {!file.directory && <Text file={file} />}
      </>
    )
  const { columns = [], records = [], total_columns: total = 0 } = data
  return (
    <>
      <p className="faint">
        {data.more_records && 'The first '}
        {formatNumber(records.length)} {records.length === 1 ? 'record' : 'records'}
        {total > columns.length && `, and the first ${columns.length} of ${formatNumber(total)} columns`}.
      </p>
      <DataTable<Schemas['PreviewRecord']>
        name={file.name}
        rows={records}
        columns={columns.map((head, i) => ({
          head,
          cell: (record) => record.values?.[i],
          align: records.every((record) => !Number.isNaN(Number(record.values?.[i]))) ? 'right' : undefined,
        }))}
      />
    </>
  )
}

function Text({ file }: { file: FileRef }) {
  const query = useContent(file, maxTextBytes, (bytes, more) => ({ text: decodeText(bytes, more), more }))
  return (
    <QueryView query={query}>
      {({ text, more }) => {
        if (text === undefined) return <Empty>This is a binary file, which has no preview.</Empty>
        if (text === '') return <Empty>This file is empty.</Empty>
        return (
          <>
            {more && <p className="faint">The first {formatBytes(maxTextBytes)}.</p>}
            {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll */}
            <section className="preview-text" aria-label={file.name} tabIndex={0}>
              {/\.(md|markdown)$/i.test(file.name) ? (
                <Markdown text={text} />
              ) : (
                <pre>{/\.json$/i.test(file.name) ? indentJSON(text) : text}</pre>
              )}
            </section>
          </>
        )
      }}
    </QueryView>
  )
}
