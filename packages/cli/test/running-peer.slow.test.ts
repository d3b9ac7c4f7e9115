import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { CallError } from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { runCliCaptured } from '../src/run.js'
import { startFakePeer, type FakePeer } from './fake-peer.js'
import { parseJsonLines, runInstarWithNodeArgs, startInstar } from './instar.js'

const instar = (cwd: string, ...args: readonly string[]) => runCliCaptured(args, { cwd })

let folder: string
let peer: FakePeer

// Commands use the data directory `.instar` in the current folder by default.
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-cli-'))
  await mkdir(join(folder, '.instar'))
  peer = await startFakePeer(join(folder, '.instar'))
})
afterAll(async () => {
  await peer.close()
  await rm(folder, { recursive: true })
})
beforeEach(() => {
  peer.asked.length = 0
  peer.callFailure = undefined
})

describe('the state of a running peer', () => {
  it('status shows versions with states and reasons, peers, and problems', async () => {
    const { code, out } = await instar(folder, 'status')
    expect(code).toBe(0)
    expect(out).toContain('outbox   2 calls wait, 7 delivered, 0 refused, 1 given up')
    expect(out).toMatch(/v2 +Colours +waiting \(held\) +\d s +0\/1 +waits for …other/)
    expect(out).toMatch(/…BBBother +int-set +v1/)
    expect(out).toContain('v2 upgrading')
    expect(out).toContain('! The disk is nearly full.')
    expect(out).not.toContain('\u001b')
  })

  it('status counts all other peers, shows the first of them, and lists all with --peers', async () => {
    const [other] = peer.status().peers
    const peers = Array.from({ length: 1203 }, (_, i) => ({ ...other!, peer: `peer-${String(i).padStart(4, '0')}` }))
    const counts = { known: 1203, admitted: 1203, silent: 7, failing: 3, connected: 12 }
    Object.assign(peer.changes, { peers, peerCounts: counts })
    const { out } = await instar(folder, 'status')
    const all = parseJsonLines((await instar(folder, 'status', '--peers', '--json')).out)
    const upgrade = (await instar(folder, 'status', '2')).out
    Reflect.deleteProperty(peer.changes, 'peers')
    Reflect.deleteProperty(peer.changes, 'peerCounts')
    expect(out).toContain('peers    1203 known, 12 connected, 7 silent, 3 failing')
    expect(out).toMatch(/eer-0009 [^\n]+\nand 1193 more: instar status --peers\n/)
    expect(all.map(each => each['peer'])).toEqual(peers.map(each => each.peer))
    expect(upgrade).toContain('v2 Colours: 1203 upgrading\n')
    expect(upgrade).toContain('and 1163 more: instar status 2 --peers')
  })

  it('status fits a screen after 100 releases, and lists them all with --history', async () => {
    const { versions: some, running } = peer.status()
    const numbers = Array.from({ length: 100 }, (_, i) => i + 1)
    const callers = [{ peer: 'caller', calls: 1, last: '2026-01-01T00:00:00.000Z' }]
    const changes: Partial<PeerStatus> = {
      running: { ...running, version: 90 },
      versions: numbers.map(version => ({ ...some[0]!, version, phase: version > 90 ? 'waiting' : 'committed' })),
      needed: numbers.map(version => ({
        version,
        reason: 'used',
        peers: [],
        peersCount: 0,
        callers,
        callersCount: 1,
        hasRunningContract: version > 80
      })),
      callsPerVersion: Object.fromEntries(numbers.map(version => [version, { calls: 1, disallowed: 0, errors: 0 }]))
    }
    Object.assign(peer.changes, changes)
    const [short, all] = [(await instar(folder, 'status')).out, (await instar(folder, 'status', '--history')).out]
    for (const name of Object.keys(changes)) Reflect.deleteProperty(peer.changes, name)
    expect(short.match(/^v\d+/gm)).toEqual(['v90', 'v91', 'v98', 'v99', 'v100'])
    expect(short).toContain('and 95 more: instar status --history')
    expect(short.match(/.{1,120}|^$/gm)!.length).toBeLessThanOrEqual(40)
    expect(all.match(/^v\d+/gm)).toHaveLength(100)
    expect(all.match(/^keeps/gm)).toHaveLength(80)
  })

  it('status --json prints one object on one line', async () => {
    const { out } = await instar(folder, 'status', '--json')
    expect(parseJsonLines(out)).toMatchObject([{ class: 'int-set', newest: 2 }])
  })

  it('status --watch prints the status and then each event', async () => {
    const child = startInstar(folder, ['status', '--watch', '--json'])
    const types: unknown[] = []
    for await (const line of createInterface({ input: child.stdout! })) {
      types.push((JSON.parse(line) as { type: unknown }).type)
      if (types.length === 1) {
        const at = '2026-01-01T00:00:00.000Z'
        peer.emit({ type: 'phase', at, version: 2, phase: 'draining' })
        peer.emit({ type: 'status', at, status: peer.status() })
      }
      if (types.length === 3) break
    }
    expect(types).toEqual(['status', 'phase', 'status'])
    child.kill()
  })

  it('status --watch without a terminal begins with the phase of the newest version', async () => {
    const child = startInstar(folder, ['status', '--watch'])
    const first = await createInterface({ input: child.stdout! })[Symbol.asyncIterator]().next()
    child.kill()
    expect(first.value).toMatch(/^[\d:.]+ v2 waiting/)
  })

  it('why shows gate, rule and peers, and accepts the last characters of a peer id', async () => {
    const { out } = await instar(folder, 'why')
    expect(out).toContain('v2 is served by a future simulation object (shadowed)')
    expect(out).toContain('rollback: NONE: a peer that has upgraded stays on the new version')
    expect(out).toMatch(/schedule closed One peer upgrades at a time\. Waits for …/)
    expect(out).toMatch(
      /failures at this peer:\n {2}Set v2 \(future simulation object\), paint: OutOfContract 3 times, last \d+ s ago: It threw\.\n/
    )
    expect((await instar(folder, 'why', 'other', '--json')).out).toContain('"self":false')
    const unknown = await instar(folder, 'why', 'nobody')
    expect(unknown).toMatchObject({ code: 2, out: '' })
    expect(unknown.err).toMatch(/^instar: nobody matches no known peer: .*\n$/)
  })

  it('ticket, log and the status of a version print the answers of the peer', async () => {
    expect((await instar(folder, 'ticket')).out).toMatch(/^instar1[1-9A-HJ-NP-Za-km-z]+\n$/)
    expect((await instar(folder, 'log', '-n', '7')).out).toBe('7 lines were asked for\n')
    expect((await instar(folder, 'status', 'newest')).out).toMatch(/^v2 Colours: 1 upgrading\nVersion 2 is rolling out/)
    expect((await instar(folder, 'status', '9')).code).toBe(1)
  })
})

describe('commands that change a running peer', () => {
  it.each([
    [['peer', 'retire', '1', '--yes'], ['retire 1']],
    [['peer', 'retire', '1', '--dry-run'], []],
    [['peer', 'approve', '2'], ['approve 2']],
    [['peer', 'approve', '2', '--now'], ['approve 2 now']],
    [['peer', 'approve', 'v2', '--dry-run'], []],
    [['halt', '--local'], ['policy {"set":{"hold":"unload"}}']],
    [['halt', '--local', '2'], ['hold 2']],
    [['resume', '--local'], ['resume all']],
    [['peer', 'gc'], ['gc']],
    [['peer', 'policy', 'hold', 'on'], ['policy {"set":{"hold":true}}']],
    [['peer', 'policy', 'highest-version', 'none'], ['policy {"set":{"highestVersion":null}}']],
    [
      ['peer', 'policy', 'old-states', '2d', '1.5GiB'],
      ['policy {"set":{"oldStates":{"keepMs":172800000,"bytesMax":1610612736}}}']
    ],
    [
      ['peer', 'policy', 'windows', 'sat-mon 22:00-06:00 Europe/Berlin', 'wed 01:00-02:00'],
      [
        'policy {"set":{"windows":[{"days":["sat","sun","mon"],"from":"22:00","to":"06:00","zone":"Europe/Berlin"},{"days":["wed"],"from":"01:00","to":"02:00","zone":"UTC"}]}}'
      ]
    ],
    [['peer', 'policy', '--remove', 'windows', 'go-now'], ['policy {"unset":["windows","goNow"]}']],
    [['peer', 'policy', 'hold', 'on', '--dry-run'], []],
    [['halt', '--local', '1'], ['rollBack 1']],
    [['--timeout', '20s', '--json', 'peer', 'stop'], ['stop']],
    [['peer', 'stop'], ['stop']]
  ])('instar %j requests %j', async (args, asked) => {
    expect(await instar(folder, ...args)).toMatchObject({ code: 0, err: '' })
    expect(peer.asked).toEqual(asked)
  })
})

it('peer stop fails if the peer does not stop in time', async () => {
  peer.stays = true
  const ran = await instar(folder, 'peer', 'stop', '--timeout', '1s')
  peer.stays = false
  expect(ran).toMatchObject({ code: 3, out: '' })
  expect(ran.err).toMatch(/^instar: The peer in \S+ has not stopped within 1 s\. .+ \(Timeout\)\n$/)
})

it('status --check exits with 1 if a problem needs an operator', async () => {
  peer.changes.problems = []
  expect(await instar(folder, 'status', '--check')).toMatchObject({ code: 0, err: '' })
  peer.changes.problems = ['The disk is nearly full.']
  const ran = await instar(folder, 'status', '--check')
  expect(ran).toMatchObject({ code: 1, err: 'instar: 1 problem needs an operator. (CheckFailed)\n' })
  expect(ran.out).toContain('! The disk is nearly full.')
})

it('peer policy prints the value and the source of every rule', async () => {
  const { out } = await instar(folder, 'peer', 'policy')
  expect(out).toMatch(/^windows +sat 22:00-06:00 Europe\/Berlin +config\.json$/m)
  expect(out).toMatch(/^highest-version +none +instar peer policy$/m)
  expect(out).toMatch(/^old-states +kept for 7 d, up to 10 GiB +the default$/m)
})

describe('gc', () => {
  it('lists what it would delete and what it keeps, with reasons', async () => {
    const { code, out } = await instar(folder, 'peer', 'gc', '--dry-run')
    expect(code).toBe(0)
    expect(out).toBe(
      'Would delete 2.1 KiB:\n  bundle cccccccccccc…, 2.1 KiB: no version names it\nKept:\n  2 bundles, 2.9 KiB: everything from version 1 on stays: this peer runs version 1\n'
    )
  })

  it('reports if there is nothing to delete, and fails if something cannot be deleted', async () => {
    expect((await instar(folder, 'peer', 'gc')).out).toMatch(/^There is nothing to delete\.\nKept:/)
    peer.stuck.push({ kind: 'file', name: 'scratch/copy-1', bytes: 5, because: 'EBUSY' })
    const { code, out, err } = await instar(folder, 'peer', 'gc')
    peer.stuck.length = 0
    expect(code).toBe(1)
    expect(out).toMatch(/^Could not be deleted:\n {2}scratch\/copy-1, 5 bytes: EBUSY/)
    expect(err).toContain('1 unused item could not be deleted')
  })
})

describe('instar call', () => {
  it('lists the methods of a version if none is named, and which are disallowed', async () => {
    const { out } = await instar(folder, 'call', '--at-version', '1')
    expect(out).toMatch(/^Set v1 at …\S+, served by a past simulation object\n/)
    expect(out).toMatch(/\ncontains +query *\n/)
    expect(out).toMatch(/\nsize +query +disallowed: nobody counts here\n/)
  })

  it('parses arguments as JSON, or else as text, and prints the result', async () => {
    const { out } = await instar(folder, 'call', 'put', '7', 'red', '{"a":[1]}', '--peer', 'other', '--at-version', '2')
    expect(out).toContain("{ echo: [ 7, 'red', { a: [ 1 ] } ] }")
    expect(peer.asked).toEqual(['call ["put",[7,"red",{"a":[1]}],"other",null,2]'])
  })

  it.each([
    [new CallError('Disallowed', { message: 'No colours here.' }), 4],
    [new CallError('InvalidInput', { message: 'Not a number.' }), 2],
    [new CallError('DeadlineExceeded', { message: 'Too late.', executed: 'unknown' }), 3],
    [new CallError('Failed', { message: 'The object failed.' }), 1]
  ])('prints the error %s as one sentence, with exit code %i', async (failure, code) => {
    peer.callFailure = failure
    expect(await instar(folder, 'call', 'x')).toEqual({
      code,
      out: '',
      err: `instar: ${failure.message} (${failure.code})\n`
    })
    const { out } = await instar(folder, 'call', 'x', '--json')
    expect(parseJsonLines(out)).toMatchObject([
      { error: { code: failure.code, detail: { executed: failure.detail.executed } } }
    ])
  })
})

describe('a wrong command line is explained in one sentence:', () => {
  it.each([
    [['stats'], /unknown command 'stats' \(Did you mean status\?\)/],
    [['peer', 'approve'], /missing required argument 'version'/],
    [['peer', 'approve', 'two'], /A version is a positive whole number\./],
    [['halt', '--local', 'two'], /A version is a positive whole number\./],
    [['peer', 'policy', 'holds', 'on'], /There is no rule holds\. The rules are hold, ask,/],
    [
      ['peer', 'policy', 'windows', 'mun 1-2'],
      /"mun 1-2" is not a valid value of windows\. Expected: one or more like/
    ],
    [['peer', 'policy', 'hold', 'maybe'], /is not a valid value of hold\. Expected: on \| unload \| off\./],
    [['status', '--timeout', '5'], /A duration has the form 500ms/],
    [['network', 'create'], /either --class <module>, or --program/],
    [
      ['upgrade', 'build', 'x.ts', '--title', 't', '--schedule', 'rolling'],
      /The form is rolling:<peers at the same time>/
    ],
    [['upgrade', 'build', 'x.ts', '--title', 't', '--deadline', 'soon'], /A duration has the form/],
    [['keys', 'list', '--keys', './none'], /none/],
    [['join', 'nonsense', '--class', 'int-set'], /ticket/i]
  ])('instar %j', async (args, sentence) => {
    const ran = await instar(folder, ...args)
    expect(ran.err).toMatch(sentence)
    expect(ran.err).not.toMatch(/^ +at /m)
    expect(ran.out).toBe('')
    expect(ran.code).toBe(args[0] === 'keys' ? 1 : 2)
  })
})

describe('without a running peer', () => {
  it('a command explains how to start one, and exits with code 3', async () => {
    const { code, err } = await instar(folder, 'status', '--data', './elsewhere')
    expect(code).toBe(3)
    expect(err).toMatch(/^instar: No peer is running in .*elsewhere: start it with instar peer start .*\n$/)
  })
})

describe('starting a peer', () => {
  it('does not create a data directory if the folder does not exist', async () => {
    const { code, err } = await instar(folder, 'peer', 'start', '--data', './mistyped')
    expect(code).toBe(2)
    expect(err).toMatch(/There is no peer in .*mistyped: join a network .* or create one with instar network create\./)
    expect(await readdir(folder)).toEqual(['.instar'])
  })

  it('fails if Node is too old, and names the required version', async () => {
    const older = `Object.defineProperty(process, 'versions', { value: { ...process.versions, node: '20.19.0' } })`
    await writeFile(join(folder, 'older.cjs'), older)
    const { code, err } = await runInstarWithNodeArgs(['--require', './older.cjs'], folder, 'status')
    await rm(join(folder, 'older.cjs'))
    expect({ code, err }).toEqual({
      code: 1,
      err: 'instar needs Node.js 26 or newer; this is 20.19.0.\n'
    })
  })
})

describe('service dead-letters', () => {
  it.each([
    ['--retry --all', 1, 'Skipped 1 call that may have run already'],
    ['--retry a1 --even-if-run', 0, '1 call may have run already, and can now run twice'],
    ['--drop b2', 1, 'No dead letter has the id b2'],
    ['--drop', 2, 'Give either the ids of calls, --to or --all'],
    ['--drop a1 --all', 2, 'Give either the ids of calls, --to or --all'],
    ['a1', 2, 'add --retry or --drop']
  ])('with %s exits with %i, and says "%s"', async (words, expected, text) => {
    const { code, out, err } = await instar(folder, 'service', 'dead-letters', ...words.split(' '))
    expect(out + err).toContain(text)
    expect(code).toBe(expected)
  })
})

describe('call --watch', () => {
  beforeEach(() => {
    Object.assign(peer.changes, { instar: '0.5.0' })
    return () => void Reflect.deleteProperty(peer.changes, 'instar')
  })

  it('prints one line for each new result, continues after a restart, and ends with the error', async () => {
    const long = { result: [{ text: 'a\n'.repeat(100) }, Array<number>(200).fill(1)], isReset: false, id: 'a' }
    peer.watched.push(
      [long],
      [long, { result: [], isReset: true, id: 'b' }, new CallError('Retired', { message: 'gone' })]
    )
    const { out, err } = await instar(folder, 'call', 'list', '7', '--watch')
    expect(out).toMatch(/^.*(1, ){199}.*\n\[\] {2}\(reset: the state has gone back\)\n$/)
    expect(err).toBe('Waiting for the local peer to restart…\ninstar: gone (Retired)\n')
    expect(peer.asked).toEqual(['watch ["list",[7],null,null]', 'watch ["list",[7],1,"a"]'])
  })

  it('refuses a missing method', async () => {
    expect((await instar(folder, 'call', '--watch')).err).toContain('--watch needs the name of a query')
  })
})
