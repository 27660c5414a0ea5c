// The layout of the step graph. It runs from left to right and wraps like text, so that it fits any width at full size.
import dagre from '@dagrejs/dagre'

export const nodeHeight = 26
const [minGap, maxGap] = [20, 40]
/** The distance between the edges that lead to the next row, and the most space that they take together. */
const [laneStep, maxLanesWidth] = [4, 32]

export interface Layout {
  width: number
  height: number
  /** x and y are the top left corner. */
  nodes: { name: string; x: number; y: number; width: number }[]
  /** SVG paths. */
  edges: string[]
}

/** widthOf estimates the width of a node from its name. A name that turns out longer gets an ellipsis. */
function widthOf(name: string): number {
  const text = [...name].reduce((sum, letter) => sum + (/[fijlrt1]/.test(letter) ? 4.8 : /[mwA-Z]/.test(letter) ? 11.4 : 8), 0)
  return Math.min(200, Math.ceil(text) + 36)
}

/** arrange assigns each step a column and a vertical center. An edge has a vertical position in each column that it touches. */
function arrange(needs: Map<string, string[]>) {
  const pitch = 100
  const graph = new dagre.graphlib.Graph()
  graph.setGraph({ rankdir: 'LR', nodesep: 8, edgesep: 8, ranksep: pitch / 2 })
  graph.setDefaultEdgeLabel(() => ({}))
  for (const name of needs.keys()) graph.setNode(name, { width: pitch / 2, height: nodeHeight })
  for (const [name, list] of needs) for (const need of list) graph.setEdge(need, name)
  dagre.layout(graph)
  const place = (name: string) => ({ name, column: Math.floor(graph.node(name).x / pitch), y: graph.node(name).y })
  const edges = graph.edges().map((edge) => {
    const [from, to] = [place(edge.v), place(edge.w)]
    const points: { x: number; y: number }[] = graph.edge(edge).points
    const between = Array.from({ length: to.column - from.column - 1 }, (_, i) => {
      const x = graph.node(edge.v).x + (i + 1) * pitch
      return { column: from.column + i + 1, y: points.find((point) => Math.abs(point.x - x) < 1)?.y ?? from.y }
    })
    return { from, to, stops: [from, ...between, to] }
  })
  return { steps: [...needs.keys()].map(place), edges }
}

/** layOut places the steps, given with their dependencies, in the available width. */
export function layOut(needs: Map<string, string[]>, available: number): Layout {
  const { steps, edges } = arrange(needs)
  const columns = Array.from({ length: Math.max(...steps.map((step) => step.column)) + 1 }, (_, i) => ({
    width: Math.max(0, ...steps.filter((step) => step.column === i).map((step) => widthOf(step.name))),
    // If the row ends after this column, each of these steps needs a lane to the next row.
    lanes: [...new Set(edges.filter(({ from, to }) => from.column <= i && i < to.column).map(({ from }) => from.name))],
    x: 0,
    row: 0,
  }))
  const spare = (available - 2 - columns.reduce((sum, column) => sum + column.width, 0)) / Math.max(1, columns.length - 1)
  const wraps = spare < minGap
  const gap = wraps ? minGap + 4 : Math.min(maxGap, Math.floor(spare))
  const mostLanes = Math.max(1, ...columns.map((column) => column.lanes.length))
  const lane = Math.min(laneStep, maxLanesWidth / mostLanes)
  const margin = wraps ? 12 + lane * mostLanes : 1

  const rows: { shift: number; right: number; bottom: number }[] = []
  let top = 1
  for (let first = 0; first < columns.length;) {
    let [x, end] = [first === 0 ? 1 : margin, first]
    for (const column of columns.slice(first)) {
      if (end > first && x + column.width + margin > available) break
      Object.assign(column, { x, row: rows.length })
      x += column.width + gap
      end++
    }
    const ys = [...steps, ...edges.flatMap((edge) => edge.stops)].filter(({ column }) => first <= column && column < end).map(({ y }) => y)
    const shift = top + nodeHeight / 2 - Math.min(...ys)
    const bottom = Math.max(...ys) + shift + nodeHeight / 2
    rows.push({ shift, right: x - gap, bottom })
    top = bottom + 20 + lane * ((columns[end - 1]?.lanes.length ?? 0) - 1)
    first = end
  }

  const locate = (stop: { column: number; y: number }) => {
    const column = columns[stop.column]
    const row = rows[column?.row ?? 0]
    if (!column || !row) throw new Error(`the graph has no column ${stop.column}`)
    return { ...column, row, y: stop.y + row.shift }
  }
  const pathOf = ({ from, stops }: (typeof edges)[number]) =>
    stops.map(locate).reduce((path, b, i, all) => {
      const a = all[i - 1]
      if (!a) return `M${b.x + b.width} ${b.y}`
      const x = a.x + a.width
      if (a.row === b.row) return `${path}H${x}C${(x + b.x) / 2} ${a.y} ${(x + b.x) / 2 - 4} ${b.y} ${b.x - 4} ${b.y}H${b.x}`
      const offset = lane * a.lanes.indexOf(from.name)
      return `${path}H${x + 10 + offset}V${a.row.bottom + 10 + offset}H${1 + offset}V${b.y}H${b.x}`
    }, '')
  return {
    width: Math.max(...rows.map((row) => row.right)) + margin,
    height: (rows.at(-1)?.bottom ?? 0) + 1,
    nodes: steps.map((step) => {
      const { x, y, width } = locate(step)
      return { name: step.name, x, y: y - nodeHeight / 2, width }
    }),
    edges: edges.map(pathOf),
  }
}
