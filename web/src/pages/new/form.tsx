import { useEffect, useId, useState } from 'react'
import type { Schemas } from '../../api'
import { Notice } from '../../ui'
import { FileButton } from '../data/filepicker'
import { useUpload } from '../data/upload'

type Input = Schemas['DraftInput']
type File = Schemas['InputFile']

/** formatInput converts a value to the text of its field. */
function formatInput(value: unknown): string {
  if (value === undefined || value === null) return ''
  if (typeof value === 'object') return String((value as { $file?: string }).$file ?? JSON.stringify(value))
  return String(value).replace(/^\/stored\/[0-9a-f]{64}\//, '')
}

/** parseInput converts a field's text to a value. An invalid number or list is sent as a string, for the server to report. */
function parseInput(text: string, type?: string): unknown {
  if ((type === 'integer' || type === 'number') && text.trim() !== '' && Number.isFinite(Number(text))) return Number(text)
  if (type === 'list') {
    try {
      return JSON.parse(text)
    } catch {
      return text
    }
  }
  return text
}

interface FieldProps {
  input: Input
  /** Defaults to the input's name. */
  label?: string
  /** Whether the field still has its initial value. */
  untouched: boolean
  problem?: string
  data: string[]
  onChange: (value: unknown, file?: File) => void
}

export function Field({ input, label, untouched, problem, data, onChange }: FieldProps) {
  const id = useId()
  const [text, setText] = useState(formatInput(input.value))
  const [typing, setTyping] = useState(false)
  useEffect(() => {
    if (!typing) setText(formatInput(input.value))
  }, [input.value, typing])
  const { upload, busy, error } = useUpload('/files/{name}')
  const change = (next: string) => {
    setText(next)
    onChange(parseInput(next, input.type))
  }
  const common = { id, 'aria-describedby': `${id}-about`, 'aria-invalid': Boolean(problem), 'data-untouched': untouched, title: input.form }
  return (
    <div className="new-field">
      <label htmlFor={id} title={input.name}>
        {label ?? input.name}
      </label>
      {input.type === 'boolean' ? (
        <input {...common} type="checkbox" checked={input.value === true} onChange={(event) => onChange(event.target.checked)} />
      ) : input.choices?.length ? (
        <select {...common} value={text} onChange={(event) => change(event.target.value)}>
          {!input.choices.includes(text) && <option value={text}>{text}</option>}
          {input.choices.map((choice) => (
            <option key={choice}>{choice}</option>
          ))}
        </select>
      ) : (
        <span className="typed">
          <input
            {...common}
            type="text"
            inputMode={input.type === 'integer' ? 'numeric' : input.type === 'number' ? 'decimal' : undefined}
            list={input.type === 'file' ? `${id}-data` : undefined}
            placeholder={input.type === 'file' ? 'Dataset, or path on the nodes' : input.type === 'list' ? '["a", "b"]' : input.type}
            value={text}
            spellCheck={false}
            onFocus={() => setTyping(true)}
            onBlur={() => setTyping(false)}
            onChange={(event) => change(event.target.value)}
          />
          {input.type === 'file' && (
            <>
              <datalist id={`${id}-data`}>
                {data.map((name) => (
                  <option key={name} value={name} />
                ))}
              </datalist>
              <FileButton
                busy={busy}
                onFile={async (file) => {
                  const stored = await upload(file, { name: file.name })
                  if (stored) onChange(stored.path, stored)
                }}
              >
                Upload
              </FileButton>
            </>
          )}
        </span>
      )}
      <span className="about" id={`${id}-about`}>
        {problem ? <strong>{problem}</strong> : input.description}
      </span>
      {error && <Notice kind="error">{error}</Notice>}
    </div>
  )
}
