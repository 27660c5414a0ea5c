import { useDeferredValue, useState } from 'react'
import { Button, Dialog } from '../../ui'
import { useParsedFilter } from './search'

interface Props {
  columns: readonly string[]
  onChange: (columns: string[]) => void
}

/** ColumnChooser lets the user add a column for any parameter, metric or tag. */
export function ColumnChooser(props: Props) {
  const [open, setOpen] = useState(false)
  return (
    <>
      <Button kind="quiet" onClick={() => setOpen(true)} title="Add a column for any parameter, metric or tag">
        Columns
      </Button>
      {open && <ColumnDialog {...props} onClose={() => setOpen(false)} />}
    </>
  )
}

function ColumnDialog({ columns, onChange, onClose }: Props & { onClose: () => void }) {
  const [text, setText] = useState('')
  const { data } = useParsedFilter(useDeferredValue(text))
  const found = (data?.proposals ?? []).filter(({ field, text = '' }) => field && !columns.includes(text))
  return (
    <Dialog title="Columns" onClose={onClose}>
      {columns.map((name) => (
        <p key={name} className="runs-column">
          <code>{name}</code>
          <Button kind="quiet" onClick={() => onChange(columns.filter((other) => other !== name))}>
            Remove
          </Button>
        </p>
      ))}
      <input
        className="field"
        type="text"
        aria-label="Parameter, metric or tag name"
        placeholder="epochs, metrics.auc, tags.team"
        autoFocus
        value={text}
        onChange={(event) => setText(event.target.value)}
        onKeyDown={(event) => {
          const first = found[0]?.text
          if (event.key !== 'Enter' || !first) return
          onChange([...columns, first])
          setText('')
        }}
      />
      {found.map(({ text = '', detail }) => (
        <p key={text} className="runs-column">
          <span>
            <code>{text}</code> <small className="faint">{detail}</small>
          </span>
          <Button kind="quiet" onClick={() => onChange([...columns, text])}>
            Add
          </Button>
        </p>
      ))}
    </Dialog>
  )
}
