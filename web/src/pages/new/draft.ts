// The state of a workflow that is edited in a form and a text editor at once. The YAML text is the source of truth: the
// server writes form values into it, validates it and returns the form's fields.
import { useCallback, useEffect, useRef, useState } from 'react'
import { type ApiError, type Body, post, type Schemas } from '../../api'

export type Checked = Schemas['CheckWorkflowResponse']
type File = Schemas['InputFile']

export interface Draft {
  text: string
  checked?: Checked
  error?: ApiError
  /** The inputs changed in the form, as JSON values. */
  changed: Record<string, unknown>
  /** The settings changed in the form, by names such as "train.optimizer.rate". */
  settings: Record<string, unknown>
  /** Whether the text was edited directly, so that the form values no longer describe all changes. */
  edited: boolean
  /** Whether a change is still waiting for validation. */
  waiting: boolean
  write: (text: string) => void
  set: (name: string, value: unknown, file?: File) => void
  setSetting: (name: string, value: unknown) => void
  /** Returns the request body that submits the draft. */
  request: () => Body<'/runs'>
}

/** isRun reports whether base is a run. A registered workflow has a version, as in train@3. */
export const isRun = (base: string) => base !== '' && !base.includes('@')

/** isInlined reports whether the server writes a file input into the text. It inlines datasets and URLs, not paths. */
const isInlined = (value: unknown) => typeof value === 'string' && (/^[^/]+@/.test(value) || value.includes('://'))

/** isUnparsable reports whether the YAML could not be parsed, as in mid-edit. The form then keeps its fields. */
const isUnparsable = (response: Checked) => !response.steps?.length && Boolean(response.problems?.length)

/** The debounce delay before validation, in milliseconds. */
const debounceMs = 250

/** useDraft starts a draft from base, which is a run or a registered workflow, or from initialText. */
export function useDraft(base: string, initialText: string): Draft {
  const [text, setText] = useState(initialText)
  const [checked, setChecked] = useState<Checked>()
  const [error, setError] = useState<ApiError>()
  const [changed, setChanged] = useState<Record<string, unknown>>({})
  const [settings, setSettings] = useState<Record<string, unknown>>({})
  const [edited, setEdited] = useState(Boolean(initialText))
  const [waiting, setWaiting] = useState(true)
  const files = useRef<File[]>([])
  // Numbers the requests, so that stale responses can be ignored.
  const lastRequest = useRef(0)
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined)

  const check = useCallback(
    (spec: string, inputs: Record<string, unknown>, delay: number, settings: Record<string, unknown> = {}) => {
      const number = ++lastRequest.current
      setWaiting(true)
      clearTimeout(timer.current)
      timer.current = setTimeout(async () => {
        try {
          const response = await post('/workflows/check', undefined, { spec, base, inputs, settings, files: files.current })
          if (number !== lastRequest.current) return
          setChecked((before) =>
            before && isUnparsable(response) ? { ...before, spec: response.spec, problems: response.problems } : response,
          )
          setText(response.spec ?? spec)
          setError(undefined)
        } catch (failure) {
          if (number !== lastRequest.current) return
          setError(failure as ApiError)
        }
        setWaiting(false)
      }, delay)
    },
    [base],
  )
  useEffect(() => {
    check(initialText, {}, 0)
    return () => clearTimeout(timer.current)
  }, [check, initialText])

  // File paths are sent as separate inputs. All other values are in the text.
  const isFile = (name: string) => checked?.inputs?.find((input) => input.name === name)?.type === 'file'
  const filesOf = (values: Record<string, unknown>) =>
    Object.fromEntries(Object.entries(values).filter(([name, value]) => isFile(name) && !isInlined(value)))

  return {
    text,
    checked,
    error,
    changed,
    settings,
    edited,
    waiting,
    write: (next) => {
      setText(next)
      setEdited(true)
      check(next, filesOf(changed), debounceMs)
    },
    set: (name, value, file) => {
      const next = { ...changed, [name]: value }
      if (file) files.current = [...files.current.filter((item) => item.path !== file.path), file]
      setChanged(next)
      check(text, { ...filesOf(next), [name]: value }, debounceMs)
    },
    setSetting: (name, value) => {
      setSettings({ ...settings, [name]: value })
      check(text, filesOf(changed), debounceMs, { [name]: value })
    },
    request: () => {
      const request: Body<'/runs'> = { base, files: files.current, ...(isRun(base) ? { like: base } : {}) }
      if (edited) return { ...request, spec: text, spec_name: 'workflow.yaml', inputs: filesOf(changed) }
      return { ...request, inputs: changed, settings }
    },
  }
}
