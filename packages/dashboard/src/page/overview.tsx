import { formatCount } from '@instar/formats/format'
import type { RollOut, RollOutPeer } from '@instar/node/control'
import { useNetwork } from './api.js'
import {
  Card,
  compareNames,
  formatDateTime,
  Heading,
  Icon,
  RelativeTime,
  TextWithInlineCommands,
  UntrustedText
} from './elements.js'
import { NextSteps } from './next-steps.js'

const tones = { good: 'committed', busy: 'upgrading', bad: 'failed' }
const stateOrder = ['committed', 'trial', 'upgrading', 'failed', 'stopped', 'waiting'] as const
/** The maximum number of peers for which the overview shows one tile per peer. For a larger network, it shows one bar per wave. */
const namedPeersMax = 60
/** The maximum number of rows. If there are more waves than this, several waves share a row. */
const rowsMax = 16
/** The overview explains this many failures. The timeline has all of them. */
const failuresMax = 3
const isoTime = /\d{4}-\d\d-\d\dT[\d:.]+Z/g

/** The first screen: the state of the network, its problems, and the newest roll-out. */
export function OverviewView() {
  const { overview, status, newest, withNames } = useNetwork()
  const { silent } = status.peerCounts
  const inUse = overview.releases.filter(each => each.runBy > 0)
  return (
    <>
      <Heading title={withNames(overview.summary)} tone={tones[overview.level]}>
        {[status.class, ...inUse.map(each => `${formatCount(each.runBy, 'peer')} on version ${each.version}`)].join(
          ' · '
        )}
        {silent > 0 && ` · ${silent} silent`}
        {status.problems.length === 0 && overview.level !== 'bad' && ' · no problems'}
      </Heading>
      <Notices title="Problems" tone="failed" texts={status.problems} />
      <Notices title="Warnings" tone="stopped" texts={status.warnings ?? []} />
      {status.versions
        .filter(each => each.approval !== undefined && each.version !== newest?.version)
        .map(({ version }) => (
          <p key={version} class="banner stopped">
            <a href={`#/releases/${version}`}>Version {version}</a> waits for your approval.
          </p>
        ))}
      {newest && (
        <div class="columns">
          <Card
            title={<ReleaseTitle {...newest} />}
            aside={<a href={`#/releases/${newest.version}`}>Timeline and notes</a>}
          >
            <RollOutProgress rollOut={newest} />
            <Waves {...newest} />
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

/** Shows a list of notices. The first sentence of each notice states the problem and is shown in bold. The rest explains how to fix it. */
function Notices({ title, tone, texts }: { title: string; tone: string; texts: readonly string[] }) {
  const { withNames } = useNetwork()
  if (texts.length === 0) return null
  return (
    <ul class={`banner ${tone}`} aria-label={title}>
      {texts.map(text => {
        const [what = '', ...wayOut] = withNames(text)
          .replace(isoTime, formatDateTime)
          .split(/(?<=\.) (?=[A-Z`])/)
        return (
          <li>
            <b>
              <TextWithInlineCommands text={what} />
            </b>{' '}
            <TextWithInlineCommands text={wayOut.join(' ')} />
          </li>
        )
      })}
    </ul>
  )
}

/** Shows the share of the peers in each state, and the expected end. */
export function RollOutProgress({ rollOut: { states, expectedEnd, createdAt } }: { rollOut: RollOut }) {
  const present = stateOrder.filter(state => states[state] > 0)
  return (
    <div>
      <StateBar waves={[states]} />
      <div class="spread">
        <ul class="legend" aria-label="Peers by state">
          {present.map(state => (
            <li class={`dot ${state}`}>
              <b>{states[state]}</b> {state}
            </li>
          ))}
        </ul>
        <span class="muted small">
          Released <RelativeTime at={createdAt} />
          {expectedEnd !== undefined && (
            <>
              {' '}
              · expected to end{' '}
              <b>
                <RelativeTime at={expectedEnd} />
              </b>
            </>
          )}
        </span>
      </div>
    </div>
  )
}

type WaveCounts = RollOut['waves']

function countMembers(waves: WaveCounts, states: ReadonlyArray<RollOutPeer['state']> = stateOrder): number {
  return waves.flatMap(wave => states.map(state => wave[state] ?? 0)).reduce((sum, count) => sum + count, 0)
}

function Waves({ peers, waves }: RollOut) {
  const { nameOf } = useNetwork()
  const isLarge = countMembers(waves) > namedPeersMax
  const explained = peers.filter(each => each.state === 'failed').slice(0, failuresMax)
  const waveCount = waves.length
  const wavesPerRow = Math.ceil(waveCount / rowsMax)
  const rows = [...waves.keys()]
    .filter(index => index % wavesPerRow === 0)
    .map(first => ({
      first,
      counts: waves.slice(first, first + wavesPerRow),
      members: peers.filter(({ wave }) => wave >= first && wave < first + wavesPerRow)
    }))
  const titleOf = (first: number): string => {
    const last = Math.min(waveCount, first + wavesPerRow)
    return last === first + 1 ? `Wave ${last}` : `Waves ${first + 1}–${last}`
  }
  return (
    <ol class={isLarge ? 'waves large' : 'waves'}>
      {rows.map(({ first, counts, members }) => (
        <li key={first}>
          <div>
            <h3>{waveCount === 1 ? 'All peers' : titleOf(first)}</h3>
            <span class="muted small">
              {countMembers(counts, ['committed'])} of {countMembers(counts)} done
            </span>
          </div>
          <div class="wave">
            {isLarge && <StateBar waves={counts} />}
            {members
              .filter(each => explained.includes(each))
              .map(each => (
                <Tile key={each.peer} row={each} isExplained />
              ))}
            {!isLarge &&
              members
                .filter(each => !explained.includes(each))
                .sort((a, b) => compareNames(nameOf(a.peer), nameOf(b.peer)))
                .map(each => <Tile key={each.peer} row={each} />)}
          </div>
        </li>
      ))}
    </ol>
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
            · <UntrustedText text={detail} />
          </>
        )}
      </span>
      {peer === status.peer && <small> this peer</small>}
    </a>
  )
}

function StateBar({ waves }: { waves: WaveCounts }) {
  const present = stateOrder.filter(state => countMembers(waves, [state]) > 0)
  const label = present.map(state => `${countMembers(waves, [state])} ${state}`).join(', ')
  return (
    <div class="bar" role="img" aria-label={label} title={label}>
      {present.map(state => (
        <i key={state} class={state} style={{ flexGrow: countMembers(waves, [state]) }} />
      ))}
    </div>
  )
}
