import { formatCount, formatDuration, formatSize } from '@instar/formats/format'
import type { NeighbourStatus, PeerListPage, PeerStatus, WhyReport } from '@instar/node/control'
import { useMemo, useState } from 'preact/hooks'
import { requestControlApi, useNetwork, usePolledMemberList, usePolling, useRollOutWithAllMembers } from './api.js'
import {
  Badge,
  Card,
  compareNames,
  DefinitionList,
  formatAge,
  formatClockTime,
  Heading,
  PeerLink,
  RelativeTime,
  Table,
  UntrustedText,
  useListFilter
} from './elements.js'

/** The status fields that the page shows for a peer. They describe either the local peer or another peer. */
type KnownPeer = Omit<NeighbourStatus, 'versions'>

export function PeersView() {
  const { status, newest, nameOf } = useNetwork()
  // Until the full list has loaded, show the most important peers, which the status already contains. Loading takes a while in a large network.
  const { value: others = status.peers } = usePolledMemberList('/v1/peers?limit=500', loadAllPages)
  const states = useMemberStates()
  const byName = useMemo(
    () => others.toSorted((a, b) => compareNames(nameOf(a.peer), nameOf(b.peer))),
    [others, nameOf]
  )
  const rank = ({ peer }: KnownPeer): number => (states.get(peer) === 'failed' ? 0 : 1)
  // Describes a peer that is missing from the roll-out. A roll-out lists only the peers whose channel receives the version.
  const outsideWords = ({ channel = 'stable' }: KnownPeer): string =>
    newest?.channels === undefined && channel === 'stable' ? 'unknown' : `in ${channel}`
  const stateOf = (peer: KnownPeer): string =>
    states.get(peer.peer) ?? (!peer.admitted ? 'not admitted' : hasService(peer) ? outsideWords(peer) : 'no service')
  const { shown, controls, pager } = useListFilter(
    [ownPeer(status), ...byName.toSorted((a, b) => rank(a) - rank(b))],
    peer => `${nameOf(peer.peer)} ${peer.peer} ${peer.class} ${peer.groups.join(' ')} ${formatLabels(peer)}`,
    peer => [
      stateOf(peer),
      `runs v${peer.runs ?? peer.running}`,
      `Instar ${peer.instar}`,
      ...(peer.reachable ? [] : ['silent'])
    ]
  )
  const rows = shown.map(peer => [
    <PeerLink peer={peer.peer} />,
    peer.class,
    hasService(peer) ? `v${peer.runs ?? peer.running}` : '',
    <Badge state={peer.admitted ? stateOf(peer) : 'stopped'} text={stateOf(peer)} />,
    peer.peer === status.peer ? 'this peer' : describeConnectivity(peer),
    formatAge(peer.lastHeardMs),
    <UntrustedText text={peer.instar} />
  ])
  return (
    <>
      <Heading title="Peers">Each peer announces its own state. Search by name, id, class, group or label.</Heading>
      <Card title={formatCount(status.peerCounts.known + 1, 'peer')} aside={controls}>
        <Table
          head={[
            'Name',
            'Class',
            'Runs',
            `Version ${newest?.version ?? status.newest}`,
            'Reached',
            'Last heard',
            'Instar'
          ]}
          rows={rows}
          empty="No peer matches."
        />
        {pager}
      </Card>
    </>
  )
}

/** Returns each member's state in the roll-out of the newest version. */
function useMemberStates() {
  const { newest, status } = useNetwork()
  const { value } = useRollOutWithAllMembers(newest?.version ?? status.newest)
  return new Map(value?.peers.map(each => [each.peer, each.state]))
}

async function loadAllPages(path: string, after?: string): Promise<NeighbourStatus[]> {
  const { peers, next } = await requestControlApi<PeerListPage>(after === undefined ? path : `${path}&after=${after}`)
  return next === undefined ? peers : [...peers, ...(await loadAllPages(path, next))]
}

function ownPeer(status: PeerStatus): KnownPeer {
  const { admitted, reason: notAdmitted, certificate } = status.admission
  const contact = { lastHeardMs: 0, reachable: true, connected: true }
  return { ...status, ...contact, running: status.running.version, admitted, notAdmitted, certificate }
}

function hasService(peer: KnownPeer): boolean {
  return peer.class !== 'none'
}

function formatLabels({ labels }: KnownPeer): string {
  return Object.entries(labels)
    .map(each => each.join('='))
    .join(', ')
}

function describeConnectivity({ reachable, connected }: KnownPeer) {
  if (!reachable) return <Badge state="stopped" text="silent" />
  return connected ? 'as a neighbour' : 'through other peers'
}

export function PeerView({ id }: { id: string }) {
  const { status, overview, nameOf } = useNetwork()
  const states = useMemberStates()
  const { value: why, error = 'Loading…' } = usePolling<WhyReport>(`/v1/why?peer=${id}`)
  // Fetch only this peer. The list is sorted by id, so this peer is the first entry after its own id without the last character.
  const { value: page } = usePolling<PeerListPage>(`/v1/peers?limit=1&after=${id.slice(0, -1)}`)
  const peer = id === status.peer ? ownPeer(status) : page?.peers.find(each => each.peer === id)
  if (why === undefined || peer === undefined) return <Heading title={nameOf(id)}>{error}</Heading>
  const { served, certificate } = peer
  const { pid, isIdle, uptimeMs, restarts, stateBytes } = status.host
  const facts = {
    Runs: hasService(peer) ? `${peer.class}, version ${peer.runs ?? peer.running}` : 'no service',
    Serves: served === undefined ? 'nothing' : [...new Set(served)].map(each => `version ${each}`).join(' to '),
    Reached: why.self ? <UntrustedText text={overview.reached} /> : describeConnectivity(peer),
    'Last heard': !why.self && formatAge(peer.lastHeardMs),
    Service:
      why.self &&
      hasService(peer) &&
      `${pid === undefined ? (isIdle ? 'none (the program runs)' : 'not running') : `up for ${formatDuration(uptimeMs)}`}, ${formatCount(restarts, 'restart')}`,
    State: why.self && stateBytes !== undefined && formatSize(stateBytes),
    Groups: peer.groups.join(', '),
    Labels: formatLabels(peer),
    'Certificate expiry': certificate?.expires && <RelativeTime at={certificate.expires} />,
    Instar: <UntrustedText text={peer.instar} />,
    Id: <code>{id}</code>
  }
  return (
    <>
      <Heading title={nameOf(id)} tone={states.get(id) ?? 'stopped'}>
        <UntrustedText text={why.summary} />
      </Heading>
      <div class="columns">
        <div class="stack">
          <Versions why={why} />
          {why.self ? (
            <>
              <Calls why={why} />
              <Log />
            </>
          ) : (
            <Card title="Calls, errors and log">
              <p class="muted">
                A peer does not share these. To see them, run <code>instar open</code> at {nameOf(id)}.
              </p>
            </Card>
          )}
        </div>
        <Card title={why.self ? 'This peer' : 'From its last announcement'}>
          <DefinitionList of={facts} />
        </Card>
      </div>
    </>
  )
}

function Versions({ why }: { why: WhyReport }) {
  const rows = why.versions.toReversed().map(({ version, title, summary, gates }) => [
    <a class="unbroken" href={`#/releases/${version}`} title={title}>
      Version {version}
    </a>,
    <div>
      {[...new Set([summary, ...gates.filter(each => !each.open).map(each => each.reason)])].map(text => (
        <p class="sentence">
          <UntrustedText text={text} />
        </p>
      ))}
    </div>
  ])
  return (
    <Card title="Pending and old versions">
      <Table head={['Release', 'Status']} rows={rows} empty="No version is pending." />
    </Card>
  )
}

function Calls({ why: { faults, output } }: { why: WhyReport }) {
  const { status, nameOf } = useNetwork()
  const pauses = new Map(status.versions.map(each => [each.version, each.lastPauseMs]))
  const calls = [...new Set([...pauses.keys(), ...Object.keys(status.callsPerVersion).map(Number)])]
    .sort((a, b) => b - a)
    .map(version => {
      const { calls = 0, errors = 0, disallowed = 0 } = status.callsPerVersion[version] ?? {}
      const pauseMs = pauses.get(version)
      return [`v${version}`, calls, errors, disallowed, pauseMs === undefined ? '–' : formatDuration(pauseMs)]
    })
  const errors = faults.map(({ version, method, kind, count, last, cause }) => [
    <span class="unbroken">
      v{version} {method}
    </span>,
    <UntrustedText text={`${kind}: ${cause}`} />,
    count,
    <RelativeTime at={last} />
  ])
  const callers = status.needed.flatMap(({ version, callers }) =>
    callers.map(({ peer, calls, last }) => [nameOf(peer), `v${version}`, calls, <RelativeTime at={last} />])
  )
  return (
    <>
      <Card title="Calls since the start">
        <Table
          head={['Version', 'Calls', 'Errors', 'Disallowed', 'Pause at the upgrade']}
          rows={calls}
          empty="The service has received no call yet."
        />
      </Card>
      {(errors.length > 0 || output) && (
        <Card title="Errors">
          <Table head={['Method', 'Error', 'Count', 'Last']} rows={errors} empty="No method has failed." />
          {output && (
            <>
              <h3>
                The last lines of the failed{' '}
                {output.process === undefined ? output.source : `process ${output.process}`} of version {output.version}
              </h3>
              <pre tabIndex={0}>{output.lines.join('\n')}</pre>
            </>
          )}
        </Card>
      )}
      <Card title="Callers of old versions">
        <Table head={['Caller', 'Version', 'Calls', 'Last']} rows={callers} empty="No caller uses an old version." />
      </Card>
    </>
  )
}

interface LogLine {
  readonly time: string
  readonly level: number
  readonly msg: string
  /** Present if the line is output of the service, rather than a log message of the peer. */
  readonly stream?: string
}

function Log() {
  const { nowMs } = useNetwork()
  const [withPeer, setWithPeer] = useState(false)
  const { value } = usePolling<{ lines: string[] }>('/v1/log?lines=1000')
  const lines = (value?.lines ?? [])
    .flatMap(toLogLine)
    .filter(({ stream }) => withPeer || stream !== undefined)
    .map(
      ({ time, level: _, msg, stream, ...fields }) =>
        `${formatClockTime(time, nowMs)}  ${msg} ${stream === undefined ? JSON.stringify(fields) : ''}`
    )
  const choice = (
    <label>
      <input type="checkbox" checked={withPeer} onChange={() => setWithPeer(!withPeer)} /> Include the peer's own log
    </label>
  )
  return (
    <Card title="Log of the service" aside={choice}>
      {lines.length === 0 ? (
        <p class="muted">The service has printed nothing recently.</p>
      ) : (
        <pre tabIndex={0}>{lines.join('\n')}</pre>
      )}
    </Card>
  )
}

function toLogLine(line: string): LogLine[] {
  try {
    return [JSON.parse(line) as LogLine].filter(({ time }) => Date.parse(time) > 0)
  } catch {
    // Skip an incomplete line. A full disk, or the size limit of the response, can truncate a line.
    return []
  }
}
