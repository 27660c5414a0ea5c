import { type ReactNode, useEffect, useRef, useState } from 'react'
import { useLocation } from 'wouter'
import { useCoarsePointer, useNarrow } from './media'
import { useShortcuts } from './shortcuts'
import { useVisibleRows } from './virtual'

export interface Column<Row> {
  key: string
  /** The header, including the unit if there is one. */
  head: ReactNode
  cell: (row: Row) => ReactNode
  align?: 'right'
  /** A grid-template-columns track size, such as '80px' or 'minmax(120px, 2fr)'. */
  width?: string
  /**
   * The column's line within a row on a phone, or false to hide it. By default, the first three columns are on line 1
   * and the rest on line 2.
   */
  narrow?: 1 | 2 | false
  /** On a phone, right-aligned cells are prefixed with their header. Set plain if the value is self-explanatory. */
  plain?: boolean
  /** Makes the column sortable. by is the current direction, if the table is sorted by this column. */
  sort?: { by?: 'up' | 'down'; onSort: () => void }
}

export interface TableProps<Row> {
  /** The accessible name, such as "Runs". */
  name: string
  /** Rows that are not loaded yet are undefined and shown as placeholders. Use onShow to load them. */
  rows: readonly (Row | undefined)[]
  columns: Column<Row>[]
  rowKey: (row: Row) => string
  /** Returns the path that a click or Enter opens. */
  href?: (row: Row) => string | undefined
  onHover?: (row: Row) => void
  /** The keys of the selected rows. If onSelect is set, each row has a checkbox, which x toggles. */
  selected?: ReadonlySet<string>
  onSelect?: (selected: Set<string>) => void
  /** Called when the last row is rendered, so that more can be fetched. */
  onEnd?: () => void
  /** Called with the half-open range of the rendered rows. */
  onShow?: (first: number, end: number) => void
  /** Called with the row that was highlighted by j, k or a click. */
  onCurrent?: (row: Row) => void
  /** Set to false to disable the shortcuts, as for a secondary table on a page. */
  keyboard?: boolean
}

export function Table<Row>(props: TableProps<Row>) {
  const { rows, columns, rowKey, href, selected, onSelect, onEnd, onShow } = props
  const [, navigate] = useLocation()
  const list = useRef<HTMLDivElement>(null)
  const head = useRef<HTMLDivElement>(null)
  const [current, setCurrent] = useState(-1)
  const lastPicked = useRef(-1)
  const narrow = useNarrow()
  const coarsePointer = useCoarsePointer()
  const lineOf = (column: Column<Row>) => column.narrow ?? (columns.indexOf(column) < 3 ? 1 : 2)
  const twoLines = narrow && columns.some((column) => lineOf(column) === 2)
  const height = twoLines ? 56 : coarsePointer || narrow ? 44 : 32
  const [first, end] = useVisibleRows(list, rows.length, height)

  useEffect(() => {
    if (rows.length > 0 && end >= rows.length) onEnd?.()
  }, [end, rows.length, onEnd])
  useEffect(() => onShow?.(first, end), [first, end, onShow])

  const highlight = (to: number) => {
    const next = Math.min(rows.length - 1, Math.max(0, to))
    const top = list.current?.getBoundingClientRect().top
    if (next < 0 || top === undefined) return
    setCurrent(next)
    const row = rows[next]
    if (row !== undefined) props.onCurrent?.(row)
    const above = top + next * height - (head.current?.getBoundingClientRect().bottom ?? 0)
    const below = top + (next + 1) * height - innerHeight
    if (above < 0) scrollBy(0, above)
    else if (below > 0) scrollBy(0, below + height)
  }
  const toggle = (index: number, range = false) => {
    const row = rows[index]
    if (row === undefined || !onSelect) return
    const next = new Set(selected)
    const select = !next.has(rowKey(row))
    const from = range && lastPicked.current >= 0 ? lastPicked.current : index
    for (const other of rows.slice(Math.min(from, index), Math.max(from, index) + 1)) {
      if (other === undefined) continue
      if (select) next.add(rowKey(other))
      else next.delete(rowKey(other))
    }
    lastPicked.current = index
    onSelect(next)
  }
  const open = (index: number) => {
    const row = rows[index]
    const to = row && href?.(row)
    if (to) navigate(to)
  }
  const keys = {
    j: { description: 'Next row', run: () => highlight(current + 1) },
    k: { description: 'Previous row', run: () => highlight(current - 1) },
    ...(href ? { Enter: { description: 'Open the highlighted row', run: () => open(current) } } : {}),
    ...(onSelect ? { x: { description: 'Select the highlighted row', run: () => toggle(current) } } : {}),
  }
  useShortcuts(props.keyboard === false ? {} : keys)

  const template = (onSelect ? '16px ' : '') + columns.map((column) => column.width ?? 'minmax(60px, 1fr)').join(' ')
  const cell = (row: Row, column: Column<Row>) => {
    const content = column.cell(row)
    const isNamed = twoLines && column.align === 'right' && !column.plain && content !== null && content !== undefined && content !== ''
    return (
      <span role="cell" key={column.key} data-align={column.align}>
        {isNamed && <small className="faint">{column.head} </small>}
        {content}
      </span>
    )
  }
  const checkbox = (row: Row, index: number) =>
    onSelect && (
      <span role="cell">
        <input
          type="checkbox"
          aria-label={`Select ${rowKey(row)}`}
          checked={selected?.has(rowKey(row)) ?? false}
          onChange={() => {}}
          onClick={(event) => toggle(index, event.shiftKey)}
        />
      </span>
    )
  const visible = Array.from({ length: Math.max(0, end - first) }, (_, i) => first + i)
  return (
    <div className="table" role="table" aria-label={props.name} aria-rowcount={rows.length + 1} data-lines={twoLines ? 2 : 1}>
      <div className="head" role="row" aria-rowindex={1} style={{ gridTemplateColumns: template }} ref={head}>
        {onSelect && (
          <span role="columnheader">
            <span className="hidden">Selected</span>
          </span>
        )}
        {columns.map((column) => (
          <span
            role="columnheader"
            key={column.key}
            data-align={column.align}
            aria-sort={column.sort?.by && (column.sort.by === 'up' ? 'ascending' : 'descending')}
          >
            {column.sort ? (
              <button type="button" onClick={column.sort.onSort}>
                {column.head} {column.sort.by && (column.sort.by === 'up' ? '↑' : '↓')}
              </button>
            ) : (
              column.head || <span className="hidden">{column.key}</span>
            )}
          </span>
        ))}
      </div>
      <div role="rowgroup" ref={list} style={{ height: rows.length * height, position: 'relative' }}>
        {visible.map((index) => {
          const row = rows[index]
          const placement = { height, transform: `translateY(${index * height}px)` }
          if (row === undefined) {
            return (
              <div role="row" key={`missing ${index}`} aria-rowindex={index + 2} className="missing" style={placement}>
                <span role="cell">
                  <i className="hidden">Loading</i>
                </span>
              </div>
            )
          }
          const key = rowKey(row)
          return (
            // biome-ignore lint/a11y/useKeyWithClickEvents: j, k and Enter are the keyboard equivalents
            <div
              role="row"
              key={key}
              aria-rowindex={index + 2}
              aria-selected={onSelect && (selected?.has(key) ?? false)}
              data-current={index === current}
              data-opens={Boolean(href)}
              style={twoLines ? placement : { ...placement, gridTemplateColumns: template }}
              onPointerEnter={() => props.onHover?.(row)}
              onClick={(event) => {
                if ((event.target as HTMLElement).closest('a, button, input') || String(getSelection())) return
                setCurrent(index)
                props.onCurrent?.(row)
                open(index)
              }}
            >
              {twoLines ? (
                [1, 2].map((line) => (
                  <div key={line} role="presentation" data-line={line}>
                    {line === 1 && checkbox(row, index)}
                    {columns.filter((column) => lineOf(column) === line).map((column) => cell(row, column))}
                  </div>
                ))
              ) : (
                <>
                  {checkbox(row, index)}
                  {columns.map((column) => cell(row, column))}
                </>
              )}
            </div>
          )
        })}
      </div>
    </div>
  )
}
