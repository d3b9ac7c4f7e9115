import { describe, expect, it } from 'vitest'
import { createIo } from '../src/output/output.js'
import { formatFullCommandName, generateCliReference, listCommandTree, renderHelpText } from '../src/docs-page.js'
import type { ProcessIo } from '../src/io.js'
import { createCliProgram } from '../src/program.js'
import { runCliCaptured } from '../src/run.js'

const noTerminal: ProcessIo = {
  out: () => {},
  err: () => {},
  env: {},
  cwd: '/',
  hasColours: false,
  now: () => 0,
  ask: async () => 'no',
  canAsk: false,
  askSecret: async () => '',
  readLine: async () => '',
  input: () => [],
  onInterrupt: () => () => {},
  exit: () => {}
}
const commands = listCommandTree(await createCliProgram(createIo(noTerminal)))

describe('help', () => {
  it('fits one screen, with at most 23 entries', () => {
    const lines = renderHelpText(commands[0]!).trimEnd().split('\n')
    expect(commands[0]!.commands.length).toBeLessThanOrEqual(23)
    expect(lines.length).toBeLessThanOrEqual(44)
    expect(lines.filter(line => line.length > 90)).toEqual([])
  })

  it.each(['release', 'promote', 'revert', 'build'])('of %s shows a dozen options, and the rest with --all', name => {
    const command = commands.find(each => each.name() === name)!
    const flagsIn = (help: string) => [...help.matchAll(/^ {2}(?:-\w, )?(--[\w-]+)/gm)].map(([, flag]) => flag!)
    const usual = flagsIn(renderHelpText(command, false))
    expect(usual).toEqual(expect.arrayContaining(['--schedule', '--all', '--help']))
    expect(usual.length - 2).toBeLessThanOrEqual(12)
    const all = command.options.filter(each => !each.hidden).map(each => each.long!)
    expect(new Set(flagsIn(renderHelpText(command)))).toEqual(new Set([...all, '--help']))
  })

  it('of ticket hides the options of an invitation, which invite shows', () => {
    const flagsOf = (name: string) =>
      renderHelpText(commands.find(each => each.name() === name)!).match(/(?<=^ {2})--[\w-]+/gm)
    expect(flagsOf('ticket')).toEqual(['--channel'])
    expect(flagsOf('invite')).toEqual(expect.arrayContaining(['--keys', '--channel', '--expires', '--member-for']))
  })

  it('contains an example for every command', () => {
    for (const command of commands.filter(each => each.commands.length === 0))
      expect(renderHelpText(command), formatFullCommandName(command)).toMatch(/Examples?:\n {2}\$ instar /)
  })
})

describe('an unknown command', () => {
  it.each([
    ['publish ./counter.ts --yes', /^error: unknown command 'publish'\. .*instar release; .*instar proposal publish/],
    ['deploy', /instar release/],
    ['rollback', /instar revert/],
    ['--data one start', /instar peer start/],
    ['init', /instar network create/]
  ])('such as instar %s names the right command', async (line, hint) => {
    const { code, out, err } = await runCliCaptured(line.split(' '))
    expect([code, out]).toEqual([2, ''])
    expect(err).toMatch(hint)
  })

  it('gets a guess by spelling if it has no hint', async () => {
    expect((await runCliCaptured(['relaese'])).err).toContain('Did you mean release?')
    expect((await runCliCaptured(['keys', 'publish'])).err).not.toContain('instar release')
  })
})

it('docs/reference/cli.md contains the current help texts', async () => {
  await expect(generateCliReference(await createCliProgram(createIo(noTerminal)))).toMatchFileSnapshot(
    '../../../docs/reference/cli.md'
  )
})
