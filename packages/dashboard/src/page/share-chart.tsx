import type { RollOutHistory } from '@instar/node/control'
import { useLayoutEffect, useRef } from 'preact/hooks'
import Plot from 'uplot'

/** The time that a chart or a timeline covers. */
export interface TimeSpan {
  readonly fromMs: number
  readonly toMs: number
}

const height = 140
/** The number of colours `--series-…` in the style sheet. */
const colourCount = 4
const colourOf = (index: number): string => `--series-${index % colourCount}`

/** Draws the share of the peers that run each version as stacked areas. The newest version grows from the bottom. */
export function ShareChart({ shares, span }: { shares: RollOutHistory['shares']; span: TimeSpan }) {
  const holder = useRef<HTMLDivElement>(null)
  const plot = useRef<Plot>(null)
  const last = shares.at(-1)?.peers ?? {}
  const versions = Object.keys(last)
    .map(Number)
    .sort((a, b) => a - b)
  useLayoutEffect(() => {
    const element = holder.current
    if (element === null) return undefined
    const created = new Plot(buildChartOptions(element, versions.length), undefined, element)
    const redraw = () => created.setSize({ width: element.clientWidth, height })
    const [sizes, scheme] = [new ResizeObserver(redraw), matchMedia('(prefers-color-scheme: dark)')]
    sizes.observe(element)
    scheme.addEventListener('change', redraw)
    plot.current = created
    return () => {
      sizes.disconnect()
      scheme.removeEventListener('change', redraw)
      created.destroy()
    }
  }, [versions.length])
  useLayoutEffect(() => {
    const samples = [...shares.map(each => each.peers), last]
    const from = (lowest: number, peers: typeof last): number =>
      versions.reduce((sum, version) => sum + (version >= lowest ? (peers[version] ?? 0) : 0), 0)
    plot.current?.setData([
      [...shares.map(each => Date.parse(each.at)), span.toMs],
      ...versions.map(version => samples.map(peers => (100 * from(version, peers)) / from(0, peers)))
    ])
  })
  const label = versions.map(version => `${last[version]} at version ${version}`).join(', ')
  return (
    <div>
      <div class="spread chart-title">
        <h3>Share of each version</h3>
        <ul class="legend">
          {versions.map((version, i) => (
            <li class="dot" style={{ '--tone': `var(${colourOf(i)})` }}>
              version {version}
            </li>
          ))}
        </ul>
      </div>
      <div ref={holder} class="chart" role="img" aria-label={`Recorded peers at the end of the chart: ${label}`} />
    </div>
  )
}

function buildChartOptions(element: HTMLElement, seriesCount: number): Plot.Options {
  const style = getComputedStyle(element)
  const colour = (name: string) => () => style.getPropertyValue(name)
  const axis = {
    stroke: colour('--muted'),
    font: `12px ${style.fontFamily}`,
    grid: { show: false },
    ticks: { show: false }
  }
  const paths = Plot.paths.stepped?.({ align: 1 })
  const area = (_: unknown, i: number) => ({
    fill: colour(colourOf(i)),
    width: 0,
    points: { show: false },
    ...(paths && { paths })
  })
  const times = [
    [86_400_000, '{MMM} {D}'],
    [3_600_000, '{WWW} {HH}:{mm}'],
    [60_000, '{HH}:{mm}'],
    [1000, '{HH}:{mm}:{ss}'],
    [1, '{mm}:{ss}.{fff}']
  ]
  return {
    width: element.clientWidth,
    height,
    ms: 1,
    padding: [8, 26, 0, 0],
    legend: { show: false },
    cursor: { show: false },
    scales: { y: { range: [0, 100] } },
    axes: [
      { ...axis, size: 26, gap: 10, space: 90, values: times },
      { ...axis, size: 46, splits: [0, 50, 100], values: (_, shares) => shares.map(share => `${share} %`) }
    ],
    series: [{}, ...Array.from({ length: seriesCount }, area)]
  }
}
