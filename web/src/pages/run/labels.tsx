// Displays and edits a run's tags and note.
import { type FormEvent, useState } from 'react'
import { Link } from 'wouter'
import { usePost } from '../../api'
import { Button, Command, Dialog, Notice } from '../../ui'
import { type Run, userTags } from './types'

export function Labels({ run }: { run: Run }) {
  const tags = userTags(run.tags)
  if (tags.length === 0 && !run.note) return null
  return (
    <p className="run-labels">
      {tags.map(([name, value]) => (
        <Link key={name} href={`/runs?${new URLSearchParams({ q: `tags.\`${name}\` = '${value}'` })}`} title="Show runs with this tag">
          {name}={value}
        </Link>
      ))}
      {run.note && <span>{run.note}</span>}
    </p>
  )
}

/** EditLabels is a dialog for the note and the tags, which are written as name=value like in the CLI. */
export function EditLabels({ run, onClose }: { run: Run; onClose: () => void }) {
  const before = userTags(run.tags)
  const [text, setText] = useState(before.map(([name, value]) => `${name}=${value}`).join('\n'))
  const [note, setNote] = useState(run.note ?? '')
  const label = usePost('/runs/{run}/labels')
  const lines = text
    .split('\n')
    .map((line) => line.trim())
    .filter(Boolean)
  const invalid = lines.find((line) => !/^[^=]+=./.test(line))
  const tags = Object.fromEntries(lines.map((line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]))
  for (const [name] of before) tags[name] ??= '' // An empty value removes the tag.
  const save = (event: FormEvent) => {
    event.preventDefault()
    if (!invalid) label.mutate({ parameters: { run: String(run.number) }, body: { tags, note } }, { onSuccess: onClose })
  }
  return (
    <Dialog title="Edit tags and note" onClose={onClose}>
      <form className="run-form" onSubmit={save}>
        <label>
          <span>Tags (one per line)</span>
          <textarea rows={4} value={text} placeholder="team=ads" onChange={(event) => setText(event.target.value)} />
        </label>
        <label>
          <span>Note</span>
          <input value={note} onChange={(event) => setNote(event.target.value)} />
        </label>
        {invalid && <Notice>Invalid tag “{invalid}”. Use name=value, such as team=ads.</Notice>}
        {label.error && <Notice kind="error">{label.error.message}</Notice>}
        <p className="run-advice">
          <Button kind="full" submit disabled={Boolean(invalid)} busy={label.isPending && 'Saving…'}>
            Save
          </Button>
          <Button onClick={onClose}>Cancel</Button>
        </p>
        <Command line={`weir run tag ${run.number} ${lines[0] ?? 'team=ads'}`} />
      </form>
    </Dialog>
  )
}
