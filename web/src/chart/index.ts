// Chart components. Pages import them from '../../chart' and rely on their names and props, not on their appearance.
//
//   RunCurves   fetches and plots a metric, polling active runs: <RunCurves runs={['7', '8']} metric="loss" />
//   RunSpark    the same as a sparkline: <RunSpark run="7" metric="loss" />
//   useCurves   fetches all curves of some runs; MetricCurves plots one metric of the result
//   AxisChooser   selects steps, epochs or time; useCurveAxis returns the choice for MetricCurves
//   ExportCurves  downloads the points of the runs of useCurves
//   Curves      a line chart over training steps, time or any value, with crosshair, zoom, marks and an accessible table
//   Bars        a horizontal bar chart with a label and a value per row
//   Spark       a sparkline: <Spark values={[1, 2, 3]} name="requests per second" />
//   Histogram   a row-high bar chart: <Histogram bars={[{name: '0 to 10', value: 5}]} name="ages" />
//   ParallelCoordinates   one line per run across its parameters, with brushing
//   useZoom     the x range that a page's charts share, stored in the URL
//   assignPaints   a stable color per run for lists, charts and legends; <Swatch paint={…} /> shows it
export { AxisChooser, useCurveAxis } from './axis'
export { Bars } from './bars'
export { Curves, type CurvesProps, type Mark, type Series } from './curves'
export { ExportCurves } from './export'
export { type Bar, Histogram } from './histogram'
export { assignPaints, type Paint, Swatch } from './paint'
export { type Axis, type Line, ParallelCoordinates, type ParallelProps } from './parallel'
export { type CurveSet, MetricCurves, RunCurves, type RunCurvesProps, RunSpark, useCurves } from './runcurves'
export { Spark } from './spark'
export { useZoom, type Zoom } from './zoom'
