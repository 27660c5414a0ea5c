import type { ReactNode } from 'react'

export interface DataColumn<Row> {
  head: string
  cell: (row: Row) => ReactNode
  align?: 'right'
  /** The column holds sentences, which wrap instead of being cut off. */
  wraps?: boolean
}

/**
 * DataTable shows up to a few hundred read-only rows. Unlike Table, it sizes the columns by their content and scrolls
 * sideways, so it suits columns that come from users' data. Long strings are cut off and shown in full as a tooltip.
 */
export function DataTable<Row>({ name, rows, columns }: { name: string; rows: readonly Row[]; columns: DataColumn<Row>[] }) {
  const cell = (Tag: 'th' | 'td', content: ReactNode, i: number) => (
    <Tag
      key={i}
      data-align={columns[i]?.align}
      data-wraps={columns[i]?.wraps}
      title={typeof content === 'string' && content.length > 20 ? content : undefined}
    >
      {content}
    </Tag>
  )
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll
    <div className="data-table" role="group" aria-label={name} tabIndex={0}>
      <table aria-label={name}>
        <thead>
          <tr>{columns.map((column, i) => cell('th', column.head || '(unnamed)', i))}</tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            // biome-ignore lint/suspicious/noArrayIndexKey: rows have no identity and no state
            <tr key={index}>{columns.map((column, i) => cell('td', column.cell(row), i))}</tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}
