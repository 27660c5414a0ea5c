import { keepPreviousData, useQuery } from '@tanstack/react-query'
import { useDeferredValue, useEffect, useRef, useState } from 'react'
import { type ApiError, type ApiResponse, get } from '../../api'

type ParsedFilter = ApiResponse<'/filter'>
type Suggestion = NonNullable<ParsedFilter['proposals']>[number]

/** useParsedFilter has the server parse a filter and suggest completions at the cursor. */
export function useParsedFilter(text: string, cursor = text.length) {
  const params = { text: text.slice(0, cursor), rest: text.slice(cursor) }
  return useQuery<ParsedFilter, ApiError>({
    queryKey: ['/filter', params],
    queryFn: ({ signal }) => get('/filter', params, signal),
    placeholderData: keepPreviousData,
    staleTime: 10_000,
  })
}

interface Props {
  value: string
  /** Called whenever the text is a valid filter. */
  onChange: (value: string) => void
  input: React.RefObject<HTMLInputElement | null>
}

/** Search is an input for filters in the syntax of 'weir run ls', with completion of names and values. */
export function Search({ value, onChange, input }: Props) {
  const [text, setText] = useState(value)
  const [cursor, setCursor] = useState(value.length)
  const [open, setOpen] = useState(false)
  const [at, setAt] = useState(-1)
  const sent = useRef(value)
  const [typed, typedCursor] = [useDeferredValue(text), useDeferredValue(cursor)]
  const { data: parsed, isPlaceholderData } = useParsedFilter(typed, typedCursor)
  const suggestions = open ? (parsed?.proposals ?? []) : []
  const isParsed = !isPlaceholderData && typed === text

  useEffect(() => {
    if (value !== sent.current) {
      sent.current = value
      setText(value)
      setCursor(value.length)
    }
  }, [value])
  // Apply a valid filter immediately.
  useEffect(() => {
    if (!isParsed || parsed?.error || text === sent.current) return
    sent.current = text
    onChange(text)
  }, [isParsed, parsed, text, onChange])

  const accept = (suggestion: Suggestion) => {
    const before = /[(%]$/.test(suggestion.filter ?? '') ? `${suggestion.filter}` : `${suggestion.filter} `
    setText(before + text.slice(cursor).trimStart())
    setCursor(before.length)
    setAt(-1)
    input.current?.focus()
    requestAnimationFrame(() => input.current?.setSelectionRange(before.length, before.length))
  }
  const keys: Record<string, () => boolean> = {
    ArrowDown: () => {
      setOpen(true)
      setAt(Math.min(suggestions.length - 1, at + 1))
      return true
    },
    ArrowUp: () => {
      setAt(Math.max(-1, at - 1))
      return true
    },
    Escape: () => {
      if (open) setOpen(false)
      else input.current?.blur()
      return true
    },
    Tab: () => {
      const suggestion = suggestions[Math.max(0, at)]
      if (!suggestion || !text) return false
      accept(suggestion)
      return true
    },
    Enter: () => {
      const suggestion = suggestions[at] ?? (isParsed && parsed?.error ? suggestions[0] : undefined)
      if (suggestion) accept(suggestion)
      else setOpen(false)
      return true
    },
  }
  return (
    <div className="runs-search">
      <input
        ref={input}
        type="text"
        role="combobox"
        aria-label="Filter runs"
        aria-expanded={suggestions.length > 0}
        aria-controls="proposals"
        aria-activedescendant={at >= 0 ? `proposal-${at}` : undefined}
        aria-invalid={Boolean(text && isParsed && parsed?.error && !open)}
        placeholder="Filter by workflow name or expression, such as metrics.auc > 0.7 and params.epochs = 10"
        spellCheck={false}
        autoComplete="off"
        autoCapitalize="off"
        value={text}
        onChange={(event) => {
          setText(event.target.value)
          setCursor(event.target.selectionStart ?? event.target.value.length)
          setOpen(true)
          setAt(-1)
        }}
        onSelect={(event) => setCursor(event.currentTarget.selectionStart ?? text.length)}
        onFocus={() => setOpen(true)}
        onBlur={() => setOpen(false)}
        onKeyDown={(event) => {
          if (event.metaKey || event.ctrlKey || event.altKey || event.shiftKey) return
          if (keys[event.key]?.()) event.preventDefault()
        }}
      />
      {suggestions.length > 0 && (
        <div id="proposals" className="runs-suggestions" role="listbox" aria-label="Suggestions">
          {suggestions.map((suggestion, i) => (
            <div
              key={suggestion.text}
              id={`proposal-${i}`}
              role="option"
              aria-selected={i === at}
              tabIndex={-1}
              onPointerDown={(event) => {
                event.preventDefault() // Keep the focus in the input.
                accept(suggestion)
              }}
            >
              <code>{suggestion.text}</code> <small>{suggestion.detail}</small>
            </div>
          ))}
        </div>
      )}
      {text && isParsed && parsed?.error && !open && (
        <p className="runs-error" role="status">
          Invalid filter at column {parsed.column}: {parsed.error}
        </p>
      )}
    </div>
  )
}
