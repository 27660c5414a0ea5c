import { useMutation } from '@tanstack/react-query'
import { Button } from './button'
import { download, toCSV } from './download'

export interface ExportProps {
  label: string
  file: string
  /** The equivalent CLI command. */
  title?: string
  /** Returns the header and the records. */
  rows: () => Promise<unknown[][]>
}

/** ExportCSV is a button that downloads a table. */
export function ExportCSV({ label, file, title, rows }: ExportProps) {
  const save = useMutation({ mutationFn: async () => download(file, 'text/csv', toCSV(await rows())) })
  return (
    <>
      <Button busy={save.isPending && 'Exporting…'} title={title} onClick={() => save.mutate()}>
        {label}
      </Button>
      {save.error && <span role="alert">Export failed: {save.error.message}</span>}
    </>
  )
}
