import { durationWords, plural, sizeWords } from '@instar/core/words'
import type { NeighbourStatus, PeerPage, PeerStatus, Why } from '@instar/node/control'
import { useMemo, useState } from 'preact/hooks'
import { ask, useLive, useLiveList, useNetwork, useWholeRollOut } from './api.js'
import {
  ago,
  Badge,
  Card,
  clockTime,
  compareNames,
  Facts,
  Heading,
  PeerLink,
  Relative,
  Table,
  useFinder,
  Words
} from './elements.js'

/** This peer or another one. */
type KnownPeer = Omit<NeighbourStatus, 'versions'>

export function PeersView() {
  const { status, newest, nameOf } = useNetwork()
  // The status already has the most important peers, so a large network shows these first.
  const { value: others = status.peers } = useLiveList('/v1/peers?limit=500', loadAllPages)
  const states = useMemberStates()
  const byName = useMemo(
    () => others.toSorted((a, b) => compareNames(nameOf(a.peer), nameOf(b.peer))),
    [others, nameOf]
  )
  const rank = ({ peer }: KnownPeer): number => (states.get(peer) === 'failed' ? 0 : 1)
  // The roll-out lists only the peers that get its version.
  const outsideWords = ({ channel = 'stable' }: KnownPeer): string =>
    newest?.channels === undefined && channel === 'stable' ? 'unknown' : `in ${channel}`
  const stateOf = (peer: KnownPeer): string =>
    states.get(peer.peer) ?? (!peer.admitted ? 'not admitted' : hasService(peer) ? outsideWords(peer) : 'no service')
  const { shown, controls, pager } = useFinder(
    [ownPeer(status), ...byName.toSorted((a, b) => rank(a) - rank(b))],
    peer => `${nameOf(peer.peer)} ${peer.peer} ${peer.class} ${peer.groups.join(' ')} ${labelsOf(peer)}`,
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
    peer.peer === status.peer ? 'this peer' : contactOf(peer),
    ago(peer.lastHeardMs),
    <Words text={peer.instar} />
  ])
  return (
    <>
      <Heading title="Peers">Each peer announces its own state. Search by name, id, class, group or label.</Heading>
      <Card title={plural(status.peerCounts.known + 1, 'peer')} aside={controls}>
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

/** Returns the state of the newest version at each member. */
function useMemberStates() {
  const { newest, status } = useNetwork()
  const { value } = useWholeRollOut(newest?.version ?? status.newest)
  return new Map(value?.peers.map(each => [each.peer, each.state]))
}

async function loadAllPages(path: string, after?: string): Promise<NeighbourStatus[]> {
  const { peers, next } = await ask<PeerPage>(after === undefined ? path : `${path}&after=${after}`)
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

function labelsOf({ labels }: KnownPeer): string {
  return Object.entries(labels)
    .map(each => each.join('='))
    .join(', ')
}

function contactOf({ reachable, connected }: KnownPeer) {
  if (!reachable) return <Badge state="stopped" text="silent" />
  return connected ? 'as a neighbour' : 'through other peers'
}

export function PeerView({ id }: { id: string }) {
  const { status, overview, nameOf } = useNetwork()
  const states = useMemberStates()
  const { value: why, error = 'Loading…' } = useLive<Why>(`/v1/why?peer=${id}`)
  // The list is sorted by id, so the peer comes first after the beginning of its own id.
  const { value: page } = useLive<PeerPage>(`/v1/peers?limit=1&after=${id.slice(0, -1)}`)
  const peer = id === status.peer ? ownPeer(status) : page?.peers.find(each => each.peer === id)
  if (why === undefined || peer === undefined) return <Heading title={nameOf(id)}>{error}</Heading>
  const { served, certificate } = peer
  const { pid, isIdle, uptimeMs, restarts, stateBytes } = status.host
  const facts = {
    Runs: hasService(peer) ? `${peer.class}, version ${peer.runs ?? peer.running}` : 'no service',
    Serves: served === undefined ? 'nothing' : [...new Set(served)].map(each => `version ${each}`).join(' to '),
    Reached: why.self ? <Words text={overview.reached} /> : contactOf(peer),
    'Last heard': !why.self && ago(peer.lastHeardMs),
    Service:
      why.self &&
      hasService(peer) &&
      `${pid === undefined ? (isIdle ? 'none (the program runs)' : 'not running') : `up for ${durationWords(uptimeMs)}`}, ${plural(restarts, 'restart')}`,
    State: why.self && stateBytes !== undefined && sizeWords(stateBytes),
    Groups: peer.groups.join(', '),
    Labels: labelsOf(peer),
    'Certificate expiry': certificate?.expires && <Relative at={certificate.expires} />,
    Instar: <Words text={peer.instar} />,
    Id: <code>{id}</code>
  }
  return (
    <>
      <Heading title={nameOf(id)} tone={states.get(id) ?? 'stopped'}>
        <Words text={why.summary} />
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
          <Facts of={facts} />
        </Card>
      </div>
    </>
  )
}

function Versions({ why }: { why: Why }) {
  const rows = why.versions.toReversed().map(({ version, title, summary, gates }) => [
    <a class="unbroken" href={`#/releases/${version}`} title={title}>
      Version {version}
    </a>,
    <div>
      {[...new Set([summary, ...gates.filter(each => !each.open).map(each => each.reason)])].map(text => (
        <p class="sentence">
          <Words text={text} />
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

function Calls({ why: { faults, output } }: { why: Why }) {
  const { status, nameOf } = useNetwork()
  const pauses = new Map(status.versions.map(each => [each.version, each.lastPauseMs]))
  const calls = [...new Set([...pauses.keys(), ...Object.keys(status.callsPerVersion).map(Number)])]
    .sort((a, b) => b - a)
    .map(version => {
      const { calls = 0, errors = 0, disallowed = 0 } = status.callsPerVersion[version] ?? {}
      const pauseMs = pauses.get(version)
      return [`v${version}`, calls, errors, disallowed, pauseMs === undefined ? '–' : durationWords(pauseMs)]
    })
  const errors = faults.map(({ version, method, kind, count, last, cause }) => [
    <span class="unbroken">
      v{version} {method}
    </span>,
    <Words text={`${kind}: ${cause}`} />,
    count,
    <Relative at={last} />
  ])
  const callers = status.needed.flatMap(({ version, callers }) =>
    callers.map(({ peer, calls, last }) => [nameOf(peer), `v${version}`, calls, <Relative at={last} />])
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
  /** Present if the service has printed the line. */
  readonly stream?: string
}

function Log() {
  const { nowMs } = useNetwork()
  const [withPeer, setWithPeer] = useState(false)
  const { value } = useLive<{ lines: string[] }>('/v1/log?lines=1000')
  const lines = (value?.lines ?? [])
    .flatMap(toLogLine)
    .filter(({ stream }) => withPeer || stream !== undefined)
    .map(
      ({ time, level: _, msg, stream, ...fields }) =>
        `${clockTime(time, nowMs)}  ${msg} ${stream === undefined ? JSON.stringify(fields) : ''}`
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
    // A full disk, or the size limit of the answer, can cut a line.
    return []
  }
}
