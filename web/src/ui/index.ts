// Shared components and hooks. Pages import them from '../../ui' and rely on their names and props, not on their
// appearance.
//
//   Page        the frame of every page: title, summary sentence, actions and children
//   Sentence    a summary paragraph
//   Table       a virtualized table with keyboard navigation (j, k, Enter, x) and selection
//   DataTable   a read-only table whose columns fit their content
//   StateMark   an icon (○ ◐ ✓ ✕ ⊘) for the state of a run, step, task, node or deployment
//   NotExact    the label of a run whose result a restart may have changed
//   Command     a command line that is copied on click
//   Button      full (the primary action), plain or quiet; `busy` is the label while pending
//   ExportCSV   a button that downloads a table
//   Menu        secondary actions behind ⋯, with their shortcuts
//   Dialog      a modal for confirmations and short forms
//   Notice      a hint, or an error with a copy button
//   Empty       an empty state, with the command that creates the first item
//   Skeleton    a loading placeholder that appears after 150 ms
//   QueryView   renders the loading state, error and data of a useGet
//   Time Duration Figure Bytes Share   formatted values, most with the exact value as a tooltip
//   MiddleEllipsis   text that is truncated in the middle if it does not fit
//   useShortcuts   registers keyboard shortcuts, which ? lists
//   useParameter   state in a URL query parameter: const [tab, setTab] = useParameter('tab', 'log')
export { Button, type ButtonProps } from './button'
export { Command } from './command'
export { type DataColumn, DataTable } from './datatable'
export { Dialog } from './dialog'
export { download } from './download'
export { MiddleEllipsis } from './ellipsis'
export { ExportCSV } from './export'
export { useCoarsePointer, useNarrow } from './media'
export { Menu, type MenuItem } from './menu'
export { parameterName } from './names'
export { Empty, Notice, QueryView, Skeleton } from './notice'
export { formatNumber, formatPercent, formatterFor } from './numbers'
export { Page, Sentence } from './page'
export { useParameter } from './parameter'
export { activeShortcuts, type Shortcuts, useShortcuts } from './shortcuts'
export { NotExact, StateMark, stateLabel } from './state'
export { type Column, Table, type TableProps } from './table'
export {
  Bytes,
  Duration,
  Figure,
  formatBytes,
  formatDuration,
  formatTime,
  Share,
  Time,
} from './values'
