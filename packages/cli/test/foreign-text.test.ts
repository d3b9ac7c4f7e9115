// A command's output often contains text from other peers, from authors and from their code. These tests check that such text cannot
// control the terminal.
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CallError } from '@instar/formats'
import { afterAll, beforeAll, expect, it } from 'vitest'
import type { ProcessIo } from '../src/io.js'
import { runCli } from '../src/run.js'
import { startFakePeer, type FakePeer } from './fake-peer.js'

/** A text that attacks the terminal: it moves the cursor up, changes the background, adds forged lines, and reverses the reading order. */
const hostile = 'x\u001b[1A\u001b[45m\n! forged\r! forged\u2028! forged\u009b2J\u202e\u2066'

/** Names of fields that the command parses. These must keep their format, so the hostile text is not added to them. */
const formats =
  /^(peer|self|network|phase|state|since|last|at|made|role|kind|rule|from|type|status|hash|freshUntil|addresses|ticket|gate|waitsFor|name)$/

/** Adds the hostile text to all texts of an answer, except those that must keep their format. */
function spoil<T>(value: T, field = ''): T {
  if (typeof value === 'string') return (formats.test(field) ? value : value + hostile) as T
  if (Array.isArray(value)) return value.map((each: unknown) => spoil(each, field)) as T
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, spoil<unknown>(each, name)])) as T
}

let folder: string
let peer: FakePeer
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-foreign-'))
  await mkdir(join(folder, 'watched'))
  peer = await startFakePeer(folder, 'a'.repeat(64), spoil)
})
afterAll(async () => {
  await peer.close()
  await rm(folder, { recursive: true })
})

/** Runs a command with a fake terminal that supports colours, and returns everything that the command prints. */
async function atTerminal(args: readonly string[], onPage: (text: string) => void = () => {}): Promise<string> {
  let printed = ''
  const print = (text: string) => void (printed += text)
  const draw = (text: string) => {
    print(`${text}\n`)
    onPage(text)
  }
  const io: ProcessIo = {
    out: print,
    err: print,
    openPage: async () => ({ draw, clear: () => {}, close: () => {} }),
    hasColours: true,
    env: { INSTAR_DATA: folder },
    cwd: folder,
    now: () => Date.now(),
    ask: async question => {
      print(question)
      return 'no'
    },
    canAsk: true,
    askSecret: async () => '',
    readLine: async () => '',
    input: () => [],
    onInterrupt: () => () => {},
    exit: () => {}
  }
  await runCli(args, io)
  return printed
}

const ourColours = /\u001b\[(2|22|3[0-9])m/g

function expectHarmless(printed: string): void {
  const text = printed.replace(ourColours, '')
  expect(text).toContain('! forged')
  expect(text).not.toMatch(/^\s*! forged/m)
  expect(text.replaceAll('\n', '')).not.toMatch(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/u)
}

it.each([
  'status',
  'why',
  'status 2',
  'log',
  'call contains seven',
  'call',
  'peer gc --dry-run',
  'status --json',
  'log --json',
  'call contains seven --json'
])('instar %s prints untrusted text on one line, without control characters', async command => {
  expectHarmless(await atTerminal(command.split(' ')))
})

it('an error message prints untrusted text on one line', async () => {
  peer.callFailure = new CallError('OutOfContract', { message: `Set threw ${hostile}` })
  expectHarmless(await atTerminal(['call', 'contains']))
  expectHarmless(await atTerminal(['call', 'contains', '--json']))
  expectHarmless(await atTerminal(['upgrade', hostile]))
})

it('a prompt prints untrusted text on one line', async () => {
  expectHarmless(await atTerminal(['peer', 'reset', '--data', `there${hostile}`]))
})

it('the --watch view and its events print untrusted text on one line', async () => {
  const problem = { type: 'problem', at: '2026-01-01T00:00:00.000Z', problem: `burning${hostile}` } as const
  const watched = await startFakePeer(join(folder, 'watched'), 'a'.repeat(64), spoil)
  let closed: Promise<void> | undefined
  const printed = await atTerminal(['status', '--watch', '--data', join(folder, 'watched')], page => {
    if (page.includes('burning')) closed ??= watched.close()
    else watched.emit(problem)
  })
  await closed
  expectHarmless(printed)
})

it('--json prints untrusted text unchanged', async () => {
  const [line = ''] = (await atTerminal(['log', '--json'])).split('\n')
  expect(JSON.parse(line)).toEqual({ line: `50 lines were asked for${hostile}` })
})
