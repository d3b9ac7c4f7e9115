import { plural } from '@instar/core/words'
import type { RollOut, RollOutPeer } from '@instar/node/control'
import { useNetwork } from './api.js'
import { Advice, Card, compareNames, Heading, Icon, Relative, Words } from './elements.js'
import { NextSteps } from './next-steps.js'

const tones = { good: 'committed', busy: 'upgrading', bad: 'failed' }
const stateOrder = ['committed', 'trial', 'upgrading', 'failed', 'stopped', 'waiting'] as const
/** A larger network gets a small square for each peer, instead of its name. */
const namedPeersMax = 60
/** More waves than this share rows. */
const rowsMax = 16
/** A row explains this many of its failures. */
const failuresMax = 3

/** The first screen: the state of the network, its problems, and the newest roll-out. */
export function OverviewView() {
  const { overview, status, newest, withNames } = useNetwork()
  const { silent } = status.peerCounts
  const inUse = overview.releases.filter(each => each.runBy > 0)
  return (
    <>
      <Heading title={withNames(overview.summary)} tone={tones[overview.level]}>
        {[status.class, ...inUse.map(each => `${plural(each.runBy, 'peer')} on version ${each.version}`)].join(' · ')}
        {silent > 0 && ` · ${silent} silent`}
        {status.problems.length === 0 && overview.level !== 'bad' && ' · no problems'}
      </Heading>
      <Notices title="Problems" tone="failed" texts={status.problems} />
      <Notices title="Warnings" tone="stopped" texts={status.warnings ?? []} />
      {newest && (
        <div class="columns">
          <Card
            title={<ReleaseTitle {...newest} />}
            aside={<a href={`#/releases/${newest.version}`}>Timeline and notes</a>}
          >
            <Progress rollOut={newest} />
            <Waves peers={newest.peers} />
          </Card>
          <NextSteps rollOut={newest} />
        </div>
      )}
    </>
  )
}

function ReleaseTitle({ version, title }: RollOut) {
  return (
    <>
      <span class="version">v{version}</span> <bdi>{title}</bdi>
    </>
  )
}

/** The first sentence of a notice says what is wrong, and the rest names the way out. */
function Notices({ title, tone, texts }: { title: string; tone: string; texts: readonly string[] }) {
  const { withNames } = useNetwork()
  if (texts.length === 0) return null
  return (
    <ul class={`banner ${tone}`} aria-label={title}>
      {texts.map(text => {
        const [what = '', ...wayOut] = withNames(text).split(/(?<=\.) (?=[A-Z`])/)
        return (
          <li>
            <b>
              <Advice text={what} />
            </b>{' '}
            <Advice text={wayOut.join(' ')} />
          </li>
        )
      })}
    </ul>
  )
}

/** Shows the share of the peers in each state, and the expected end. */
export function Progress({ rollOut: { states, expectedEnd, createdAt } }: { rollOut: RollOut }) {
  const present = stateOrder.filter(state => states[state] > 0)
  return (
    <div>
      <div class="bar">
        {present.map(state => (
          <i key={state} class={state} style={{ flexGrow: states[state] }} />
        ))}
      </div>
      <div class="spread">
        <ul class="legend" aria-label="Peers by state">
          {present.map(state => (
            <li class={`dot ${state}`}>
              <b>{states[state]}</b> {state}
            </li>
          ))}
        </ul>
        <span class="muted small">
          Released <Relative at={createdAt} />
          {expectedEnd !== undefined && (
            <>
              {' '}
              · expected to end{' '}
              <b>
                <Relative at={expectedEnd} />
              </b>
            </>
          )}
        </span>
      </div>
    </div>
  )
}

function Waves({ peers }: { peers: readonly RollOutPeer[] }) {
  const waveCount = peers.reduce((count, { wave }) => Math.max(count, wave + 1), 1)
  const wavesPerRow = Math.ceil(waveCount / rowsMax)
  const rows = [...Map.groupBy(peers, ({ wave }) => wave - (wave % wavesPerRow))].sort(([a], [b]) => a - b)
  const titleOf = (first: number): string => {
    const last = Math.min(waveCount, first + wavesPerRow)
    return last === first + 1 ? `Wave ${last}` : `Waves ${first + 1}–${last}`
  }
  return (
    <ol class="waves">
      {rows.map(([first, members]) => (
        <li key={first}>
          <div>
            <h3>{waveCount === 1 ? 'All peers' : titleOf(first)}</h3>
            <span class="muted small">
              {members.filter(each => each.state === 'committed').length} of {members.length} done
            </span>
          </div>
          <Wave peers={members} isNamed={peers.length <= namedPeersMax} />
        </li>
      ))}
    </ol>
  )
}

function Wave({ peers, isNamed }: { peers: readonly RollOutPeer[]; isNamed: boolean }) {
  const { nameOf } = useNetwork()
  const explained = peers.filter(each => each.state === 'failed').slice(0, failuresMax)
  const others = peers.filter(each => !explained.includes(each))
  return (
    <div class="wave">
      {explained.map(each => (
        <Tile key={each.peer} row={each} isExplained />
      ))}
      {isNamed ? (
        others
          .sort((a, b) => compareNames(nameOf(a.peer), nameOf(b.peer)))
          .map(each => <Tile key={each.peer} row={each} />)
      ) : (
        <Squares peers={others} />
      )}
    </div>
  )
}

function Tile({
  row: { peer, state, detail = '', waitsFor, reachable },
  isExplained = false
}: {
  row: RollOutPeer
  isExplained?: boolean
}) {
  const { nameOf, withNames, status } = useNetwork()
  return (
    <a
      class={`tile ${state} ${isExplained ? 'wide' : ''} ${reachable ? '' : 'silent'}`}
      href={`#/peers/${peer}`}
      title={withNames(detail)}
    >
      <Icon state={state} />
      <b>{nameOf(peer)}</b>{' '}
      <span>
        {state}
        {reachable ? waitsFor !== undefined && ` for ${withNames(waitsFor)}` : ' · silent'}
        {isExplained && detail !== '' && (
          <>
            {' '}
            · <Words text={detail} />
          </>
        )}
      </span>
      {peer === status.peer && <small> this peer</small>}
    </a>
  )
}

/** Thousands of links would trap a keyboard, so only a pointer opens a square. The list of peers has the same links. */
function Squares({ peers }: { peers: readonly RollOutPeer[] }) {
  const { nameOf } = useNetwork()
  const byState = Map.groupBy(peers, each => each.state)
  const label = [...byState].map(([state, { length }]) => `${length} ${state}`).join(', ')
  const open = ({ target }: MouseEvent): void => {
    const { peer } = (target as HTMLElement).dataset
    if (peer !== undefined) location.hash = `/peers/${peer}`
  }
  if (peers.length === 0) return null
  return (
    <div class="squares" role="img" aria-label={label} onClick={open}>
      {stateOrder
        .flatMap(state => byState.get(state) ?? [])
        .map(({ peer, state }) => (
          <i class={state} data-peer={peer} title={`${nameOf(peer)}: ${state}`} />
        ))}
    </div>
  )
}
