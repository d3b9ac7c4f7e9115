import { describeSourceCommit, formatCount, formatDuration } from '@instar/formats/format'
import type { RollOut, RollOutHistory, RollOutPeer, TimelineStepKind } from '@instar/node/control'
import { useNetwork, usePolling, useRollOutWithAllMembers } from './api.js'
import {
  Badge,
  Card,
  DefinitionList,
  formatClockTime,
  Heading,
  PeerLink,
  RelativeTime,
  Table,
  UntrustedText,
  useListFilter
} from './elements.js'
import { NextSteps } from './next-steps.js'
import { RollOutProgress } from './overview.js'
import { ShareChart, type TimeSpan } from './share-chart.js'

const tones = { complete: 'committed', underWay: 'upgrading', paused: 'failed', stopped: 'stopped' }
const stepNames: Readonly<Record<TimelineStepKind, string>> = {
  downloading: 'download',
  waiting: 'waiting',
  upgrading: 'pause',
  trial: 'trial',
  committed: 'committed',
  failed: 'failed',
  stopped: 'stopped'
}

export function ReleasesView() {
  const rows = useNetwork().overview.releases.map(({ version, title, createdAt, runBy, stop, channels }) => [
    <span>
      <span class="version">v{version}</span>{' '}
      <a href={`#/releases/${version}`}>
        <bdi>{title}</bdi>
      </a>{' '}
      {channels !== undefined && <span class="muted">{channels.join(', ')} </span>}
      {stop !== undefined && <Badge state="stopped" text={stop} />}
    </span>,
    runBy === 0 ? <span class="muted">no peer</span> : formatCount(runBy, 'peer'),
    <RelativeTime at={createdAt} />
  ])
  return (
    <>
      <Heading title="Releases">The signed list of versions that all peers share.</Heading>
      <Card title={formatCount(rows.length, 'version')}>
        <Table head={['Release', 'Run by', 'Released']} rows={rows} empty="This peer knows no version yet." />
      </Card>
    </>
  )
}

export function ReleaseView({ version }: { version: number }) {
  const { withNames } = useNetwork()
  const { value: rollOut, error = 'Loading…' } = useRollOutWithAllMembers(version)
  if (rollOut === undefined) return <Heading title={`Version ${version}`}>{error}</Heading>
  return (
    <>
      <Heading title={rollOut.title} tone={tones[rollOut.outcome]}>
        {withNames(rollOut.summary)}
      </Heading>
      <div class="columns">
        <div class="stack">
          <History rollOut={rollOut} />
        </div>
        <div class="stack">
          <NextSteps rollOut={rollOut} />
          <ReleaseDetails rollOut={rollOut} />
        </div>
      </div>
    </>
  )
}

function ReleaseDetails({ rollOut: { notes, source, signedBy, upgrades } }: { rollOut: RollOut }) {
  const keys = signedBy.map(id => `key ${id.slice(0, 8)}`).join(', ') || 'not recorded at this peer'
  return (
    <Card title="About this release">
      {notes !== '' && <p class="notes">{notes}</p>}
      <DefinitionList
        of={{
          'Signed by': keys,
          Source: source !== undefined && `${describeSourceCommit(source)}, as the authors claim`
        }}
      />
      {upgrades.map(({ class: name, schedule, deadline, trial, back }) => (
        <DefinitionList
          of={{
            Class: upgrades.length > 1 && name,
            Schedule: <UntrustedText text={schedule} />,
            Deadline: deadline,
            Trial: trial,
            Rollback: back
          }}
        />
      ))}
    </Card>
  )
}

function History({ rollOut }: { rollOut: RollOut }) {
  const { nameOf, withNames, nowMs } = useNetwork()
  // Sort by wave, and move only failed peers to the top. Other changes of state keep the order, so that rows do not jump under the user's pointer.
  const rank = ({ state, wave }: RollOutPeer): number => (state === 'failed' ? -1 : wave)
  const { shown, controls, pager } = useListFilter(
    rollOut.peers.toSorted((a, b) => rank(a) - rank(b) || (nameOf(a.peer) < nameOf(b.peer) ? -1 : 1)),
    ({ peer, detail = '', state }) => `${nameOf(peer)} ${state === 'failed' ? withNames(detail) : ''}`,
    ({ state, reachable }) => (reachable ? [state] : [state, 'silent'])
  )
  const { value: history } = usePolling<RollOutHistory>(
    `/v1/history?version=${rollOut.version}&peers=${shown.map(each => each.peer).join()}`
  )
  const span = history && computeTimeSpan(history, rollOut.outcome === 'underWay' ? nowMs : 0)
  return (
    <>
      <Card title="Progress">
        <RollOutProgress rollOut={rollOut} />
        {history && span ? (
          <ShareChart shares={history.shares} span={span} />
        ) : (
          <p class="muted">{history ? 'This peer has no record of this roll-out.' : 'Loading…'}</p>
        )}
      </Card>
      <Card title="Timeline" aside={controls}>
        <ul class="legend">
          {Object.entries(stepNames).map(([kind, name]) => (
            <li class={`dot ${kind}`}>{name}</li>
          ))}
        </ul>
        <div class="timelines">
          {span && (
            <div class="axis muted small">
              <span>{formatClockTime(span.fromMs, nowMs)}</span>
              <span>{formatClockTime(span.toMs, nowMs)}</span>
            </div>
          )}
          {shown.map(row => (
            <Timeline key={row.peer} row={row} steps={history?.steps[row.peer] ?? []} span={span} />
          ))}
          {shown.length === 0 && <p class="muted">No peer matches.</p>}
        </div>
        {pager}
      </Card>
    </>
  )
}

/** Returns the time span that the charts of a roll-out cover. The span extends a little beyond the last step, so that this step is visible. */
function computeTimeSpan({ shares }: RollOutHistory, atLeastToMs: number): TimeSpan | undefined {
  const times = shares.map(each => Date.parse(each.at))
  const [fromMs, lastMs] = [Math.min(...times), Math.max(...times)]
  return times.length === 0 ? undefined : { fromMs, toMs: Math.max(atLeastToMs, lastMs + 500 + (lastMs - fromMs) / 16) }
}

function Timeline({
  row,
  steps,
  span
}: {
  row: RollOutPeer
  steps: RollOutHistory['steps'][string]
  span: TimeSpan | undefined
}) {
  const { nameOf, nowMs } = useNetwork()
  // Label the last step "upgrading" rather than "pause". In a large network, a member reports the end of its pause only when it commits, so
  // the pause may already be over.
  const nameStep = (kind: TimelineStepKind, i: number) =>
    kind === 'upgrading' && i === steps.length - 1 ? kind : stepNames[kind]
  const starts = steps.map(each => Date.parse(each.at))
  const lengthMs = (i: number): number => (starts[i + 1] ?? span?.toMs ?? 0) - (starts[i] ?? span?.fromMs ?? 0)
  return (
    <details>
      <summary>
        <b>{nameOf(row.peer)}</b>{' '}
        <span class="bar">
          <span style={{ flexGrow: lengthMs(-1) }} />
          {steps.map(({ kind }, i) => (
            <i class={kind} title={nameStep(kind, i)} style={{ flexGrow: lengthMs(i) }} />
          ))}
        </span>
        <Badge state={row.state} />
      </summary>
      <ol class="steps">
        {steps.map(({ at, kind, detail }, i) => (
          <li>
            <time class="muted" dateTime={at}>
              {formatClockTime(at, nowMs)}
            </time>
            <b class={`dot ${kind}`}>{nameStep(kind, i)}</b>
            <span class="muted">{i + 1 < steps.length && formatDuration(lengthMs(i))}</span>
            <UntrustedText text={i + 1 < steps.length ? detail : row.detail} />
          </li>
        ))}
      </ol>
      <p class="small">
        {steps.length === 0 && <UntrustedText text={row.detail} />} More about <PeerLink peer={row.peer} />
      </p>
    </details>
  )
}
