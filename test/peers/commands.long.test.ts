// Every command runs against one real peer, in the order of the table. A command must exit with 0 only if its effect is visible afterwards.

import { existsSync } from 'node:fs'
import { cp, mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { createCliProgram, runCliCaptured } from '@instar/cli'
import { LocalNetwork } from '@instar/cli/testing'
import { afterAll, expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'

const folder = await mkdtemp(join(tmpdir(), 'instar-'))
const network = new LocalNetwork(folder)
const peer = network.addPeer('first')
afterAll(() => network.stop())

/** The values of the capital words in the table. */
const values: Record<string, string> = {}

/** Runs a command whose user answers no to every question, and presses Ctrl-C if the command offers it. */
function run(line: string, keys = 'keys') {
  let interrupt = (): void => undefined
  return runCliCaptured(
    line.split(' ').map(word => values[word] ?? word),
    {
      cwd: folder,
      env: { INSTAR_DATA: 'peer-1', INSTAR_KEYS: keys },
      canAsk: true,
      ask: async () => 'n',
      out(text) {
        if (/Ctrl-C (to stop\.|closes)/.test(text)) setImmediate(interrupt)
      },
      onInterrupt(listener) {
        interrupt = listener
        return () => undefined
      }
    }
  )
}

type Effect = (out: string) => boolean | Promise<boolean>
const prints =
  (pattern: RegExp): Effect =>
  out =>
    pattern.test(out)
const shows =
  (line: string, pattern: RegExp): Effect =>
  async () =>
    pattern.test((await run(line)).out)
const inStatus = (pattern: RegExp) => shows('status --json', pattern)
const writes =
  (name: string, pattern?: RegExp): Effect =>
  async () =>
    existsSync(join(folder, name)) && (pattern?.test(await readFile(join(folder, name), 'utf8')) ?? true)
const reach = (phase: string) => () => peer.until(phase, ({ versions }) => versions.at(-1)?.phase === phase)

interface Row {
  readonly line: string
  /** Must be false before the command, after a dry run and after each failure, and true at the end. */
  readonly effect: Effect
  /** A line that the command prints at its last run. */
  readonly says?: RegExp
  readonly code?: number
  readonly before?: () => Promise<unknown>
  /** `order` asks for confirmation too, and leaves a proposal if the keystore lacks its keys. */
  readonly kind?: 'asks' | 'order'
  /** Options that the command would ignore. */
  readonly refuses?: readonly string[]
}

const [timeout, data] = ['--timeout 1s', '--data peer-1']
const upgrade = 'app/counter-with-history.ts --schedule manual --probation 0s --stable 1h'
const listen = '--listen /ip4/127.0.0.1/tcp/0'
const isHalted = inStatus(/"halts":\[\{/)

async function startPeer(): Promise<void> {
  await peer.start()
  await peer.until('serves', ({ served }) => served !== undefined)
  values['TICKET'] = await network.ticket()
}

async function addLostPeer(): Promise<void> {
  const lost = network.addPeer('lost')
  await lost.start()
  values['LOST'] = lost.id
  await peer.until('knows the other peer', ({ peers }) => peers.some(each => each.peer === lost.id && each.admitted))
  await lost.stop()
}

const rows: readonly Row[] = [
  { line: 'upgrade new app', effect: writes('app/src/app.ts'), refuses: [timeout, data] },
  {
    line: 'dev app/counter.ts --port 17000',
    before: () => cp(dirname(exampleModule('counter/counter')), join(folder, 'app'), { recursive: true }),
    effect: prints(/counter-1 +v1 +http:[^]*Stopped/),
    refuses: [timeout, data]
  },
  {
    line: 'upgrade check app/counter.ts app/counter-with-history.ts --histories 1 -o checked',
    effect: writes('checked'),
    says: /^Saved the result for the signers in checked\/checks\/\. You may delete/m,
    refuses: [timeout, data]
  },
  {
    line: 'network create --class app/counter.ts --no-passphrase',
    effect: writes('keys'),
    refuses: [timeout, '--copy']
  },
  { line: 'keys create --role halt --keys other --no-passphrase', effect: writes('other'), refuses: [timeout, data] },
  { line: 'keys list', effect: prints(/admission/), refuses: [timeout, data] },
  { line: 'keys export', effect: prints(/admission/), refuses: [timeout, data] },
  {
    line: 'keys import key.json --keys third',
    before: async () => writeFile(join(folder, 'key.json'), (await run('keys export', 'other')).out),
    effect: writes('third'),
    refuses: [timeout, data, '--passphrase-file x']
  },

  { line: 'status', before: startPeer, effect: prints(/v1/), refuses: ['--check --watch', `${timeout} --watch`] },
  { line: 'why', effect: prints(/runs version 1/) },
  { line: 'log --check', effect: prints(/intact/), refuses: ['--limit 1'] },
  { line: 'restart', effect: prints(/Restarted/) },
  { line: 'open', effect: prints(/http:/) },
  { line: 'network show', effect: prints(/Genesis/) },
  { line: 'ticket --json', effect: prints(/^\{"ticket":"[^"]+"\}/), refuses: ['--expires 1d', '--trust-clock'] },
  { line: 'invite --json', effect: prints(/^\{"invitation":"[^"]+","serial"/) },
  { line: 'call add 5', effect: prints(/v1 at/), refuses: [`${data} --ticket x`] },
  { line: 'peer uninstall', effect: prints(/nothing was removed/), refuses: [timeout] },
  { line: 'peer gc --json', effect: prints(/"dryRun":false/), refuses: [timeout] },
  { line: 'peer add-bundle app/counter.ts', effect: prints(/Added/) },
  { line: 'peer policy highest-version 7', effect: shows('peer policy', /v7/) },
  { line: 'peer backup peer.tar.gz', effect: writes('peer.tar.gz'), refuses: [timeout] },
  { line: 'service timers --remove none', code: 1, effect: prints(/Removed 0/), refuses: ['--limit 1'] },
  { line: 'service dead-letters --drop none', code: 1, effect: prints(/Dropped 0/), refuses: ['--limit 1'] },
  { line: 'service outbox --remove none', code: 1, effect: prints(/Removed nothing/), refuses: ['--limit 1'] },
  { line: 'service token create shop --expires 1h', kind: 'order', effect: shows('service token list', /shop/) },
  { line: 'service token list', effect: prints(/shop/) },
  {
    line: 'service token renew shop --expires 2h',
    kind: 'order',
    effect: shows('service token list --json', /:7200000\b/)
  },
  { line: 'service token revoke shop', kind: 'order', effect: shows('service token list', /no token/) },

  { line: 'network renew', effect: prints(/fresh until/), refuses: ['--number 9'] },
  { line: 'network renew --role root', code: 5, effect: writes('renewal.json'), refuses: ['--wait 1s', '--keys keys'] },
  { line: 'network resolve 1 none', code: 5, effect: writes('decision.json') },
  {
    line: 'keys rotate --role halt --add key.json --threshold halt=2',
    code: 5,
    effect: writes('rotation.json'),
    refuses: ['--threshold root=1']
  },
  { line: 'proposal show renewal.json', effect: prints(/root/), refuses: ['--after rotation.json app/counter.ts'] },
  {
    line: 'proposal sign renewal.json',
    kind: 'asks',
    effect: shows('proposal show renewal.json --json', /"complete":true/),
    refuses: ['--number 9']
  },
  { line: 'proposal publish renewal.json', effect: inStatus(/"root":2/), refuses: [`${data} --ticket TICKET`] },
  { line: 'upgrade draft app/counter.ts --from app -o drafted.ts', effect: writes('drafted.ts') },
  { line: `upgrade build ${upgrade} --title Draft -o draft`, effect: writes('draft/proposal.json') },
  {
    line: 'proposal discard draft/proposal.json',
    before: () => run('proposal sign draft/proposal.json -y'),
    kind: 'asks',
    effect: writes('keys/ledger', /discard/)
  },

  {
    line: `release ${upgrade} --no-wait`,
    kind: 'order',
    effect: inStatus(/"newest":2/),
    says: /^A copy of the release is in \S+\/, which you may delete/m,
    refuses: [`${data} --ticket TICKET`]
  },
  { line: 'peer rehearse 2', before: reach('waiting'), effect: prints(/works on a copy/), refuses: [timeout] },
  { line: 'halt 2', kind: 'order', effect: isHalted, refuses: ['--version'] },
  { line: 'resume 2 --local --json', code: 2, effect: prints(/cannot be resumed here: version 2 is halted/) },
  { line: 'resume 2', kind: 'order', effect: inStatus(/"halts":\[\]/) },
  {
    line: 'halt --local',
    effect: inStatus(/keeps its code out.*"held":true/),
    refuses: ['--wait 1s', '--number 9', '--reason x', '--keys keys']
  },
  { line: 'resume 2 --local --json', code: 2, effect: prints(/cannot be resumed here: .*on hold with all versions/) },
  { line: 'resume --local', effect: inStatus(/"held":false/) },
  {
    line: 'peer approve 2',
    before: async () => expect((await run('peer approve 1')).err).toContain('needs no approval'),
    effect: prints(/Approved/)
  },
  { line: 'network export all.tar', before: reach('trial'), effect: writes('all.tar'), refuses: [timeout] },
  { line: 'revert', kind: 'order', effect: isHalted },
  { line: 'promote 1 beta --no-wait', kind: 'order', effect: inStatus(/"newest":3/) },

  { line: 'member admit LOST', before: addLostPeer, effect: prints(/Admitted/) },
  { line: 'member group north --add LOST', kind: 'order', effect: inStatus(/north/) },
  { line: 'member gone LOST', kind: 'order', effect: inStatus(/upToEpoch/) },
  { line: `member revoke ${'ab'.repeat(16)}`, kind: 'order', effect: inStatus(/"revoked":1/) },
  { line: `join TICKET --data joined ${listen}`, effect: writes('joined'), refuses: [timeout, '--copy'] },

  { line: 'peer stop', effect: inStatus(/PeerNotRunning/) },
  {
    line: 'peer restore peer.tar.gz --data restored',
    kind: 'asks',
    effect: writes('restored/config.json'),
    refuses: [timeout]
  },
  {
    line: 'network import all.tar --data restored',
    effect: shows('network export x --dry-run --data restored', /1 to 2/),
    refuses: [timeout]
  },
  { line: 'service config --set KEY --file key.json', effect: shows('service config', /KEY/) },
  {
    line: `peer start --label rack=7 ${listen}`,
    effect: writes('peer-1/config.json', /rack/),
    refuses: [timeout, '--class Other']
  },
  { line: 'peer reset', kind: 'asks', effect: prints(/Moved/), refuses: [timeout] }
]

const program = await createCliProgram({} as never)
type Node = (typeof program.commands)[number]
const leavesOf = (parent: Node, path = ''): Array<{ path: string; options: Node['options'] }> =>
  parent.commands.length === 0
    ? [{ path, options: parent.options }]
    : parent.commands.flatMap(each => leavesOf(each, `${path}${each.name()} `))
const commands = leavesOf(program)
const commandOf = (line: string) => commands.find(({ path }) => `${line} `.startsWith(path))!

test("the table has a row for every command but those that need a program or a commit, or change the machine's users", () => {
  const missing = commands.filter(each => !rows.some(({ line }) => commandOf(line) === each)).map(each => each.path)
  expect(missing.filter(path => !/^service (grant|mount|volume|endpoint) /.test(path))).toEqual([
    'peer retire ',
    'exec ',
    'service shift-ids '
  ])
})

test('every command takes --keys, --yes and --dry-run in the same way, but instar ticket never uses a default keystore', () => {
  const unlike = (flag: string, pattern: RegExp) =>
    commands
      .filter(({ options }) => options.some(each => each.long === flag && !pattern.test(each.flags + each.description)))
      .map(each => each.path)
  expect(unlike('--keys', /INSTAR_KEYS/)).toEqual(['ticket '])
  expect(unlike('--yes', /^-y/)).toEqual([])
  expect(unlike('--dry-run', /change nothing/)).toEqual([])
})

test.each(rows)(
  'the exit code of $line says whether it has had its effect',
  async ({ line, effect, says = /(?:)/, code = 0, before, kind, refuses = [] }) => {
    const attempt = async (words: string, expected: number, isDone: boolean, keys?: string) => {
      const ran = await run(words, keys)
      expect([ran.code, await effect(ran.out)], `${words}\n${ran.out}${ran.err}`).toEqual([expected, isDone])
      return ran.out + ran.err
    }
    await before?.()
    expect(await effect('')).toBe(false)
    for (const option of refuses) expect(await attempt(`${line} ${option}`, 2, false)).toContain(option.split(' ')[0])
    if (commandOf(line).options.some(each => each.long === '--dry-run')) await attempt(`${line} --dry-run`, 0, false)
    if (kind !== undefined) await attempt(line, 4, false)
    if (kind === 'order') await attempt(`${line} -y`, 5, false, 'other')
    expect(await attempt(kind === undefined ? line : `${line} -y`, code, true)).toMatch(says)
  }
)
