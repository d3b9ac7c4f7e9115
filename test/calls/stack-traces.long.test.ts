import { expect, test } from 'vitest'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const jar = `import { command, defineClass, defineContract, defineUpgrade, query } from '@instar/simulator-runtime'
import * as z from 'zod/mini'
const open = query(z.tuple([z.string()]), z.void())
const [v1, v2] = [defineContract('Jar', { open }), defineContract('Jar', { open, peek: open })]
class Jar {
  open(how: string) {
    if (how === 'throw') throw new RangeError('stuck')
    if (how === 'library') z.number().parse(how)
    if (how === 'crash') return new Promise(() => setTimeout(() => { throw new Error('late') }))
  }
  peek() {}
}
class Simulation {
  constructor(ctx) { this.ctx = ctx }
  open(how: string) { return how === 'simulation' ? how.missing.field : this.ctx.delegate.open(how) }
  peek() {}
}
export const first = () => defineClass(v1, Jar)
export const patch = () => defineClass(v2, Jar)
export const upgrade = transform => defineUpgrade({ from: v1, to: patch(), past: Simulation, future: Simulation, transform })`
const module = (code: string): string => `import * as jar from './lib/jar.ts'\nexport default ${code}`

test('the operator sees file, line and version of an unexpected error, and callers see no stack', async () => {
  const author = await AuthorWorkspace.with({
    'lib/jar.ts': jar,
    'v1.ts': module('jar.first()'),
    'unloadable.ts': module('jar.first().no.field'),
    'v2.ts': module(`jar.upgrade(() => { throw new Error('no transform') })`),
    'v3.ts': module('jar.upgrade(() => {})'),
    'v4.ts': module('jar.patch()')
  })
  const [peer] = await author.start('--class v1.ts', 1)
  const logs = (text: RegExp) =>
    expect.poll(async () => (await peer.control.log(500)).join('\n'), { timeout: 60_000 }).toMatch(text)
  async function call(how: string, version: number): Promise<string> {
    const answer = await author.fail(1, `call open ${how} --at-version ${version}`)
    expect(answer).not.toMatch(/\.(ts|mjs):\d/)
    return answer
  }

  expect(await author.fail(1, `release unloadable.ts ${quickReleaseOptions}`)).toContain('at unloadable.ts:2:')
  await author.fail(1, `release v2.ts ${quickReleaseOptions}`)
  await logs(/v2\.ts:2:\d+.*Jar version 2 threw Error: no transform/)
  await author.succeed(`release v3.ts ${quickReleaseOptions}`)
  await author.succeed(`release v4.ts ${quickReleaseOptions}`)

  expect(await call('throw', 4)).toContain('Jar (version 4) threw in open: stuck')
  await logs(/open \(lib\/jar\.ts:7:32\).*Jar version 4 threw RangeError: stuck/)
  await call('library', 1)
  await logs(/\["open \(lib\/jar\.ts:8:.*Jar version 4 threw/)
  await call('simulation', 1)
  await logs(/lib\/jar\.ts:15:.*Jar version 3 threw TypeError/)
  await call('crash', 4)
  await logs(/lib\/jar\.ts:9:.*Jar version 4 threw Error: late/)
  expect(await author.succeed('why')).toMatch(
    /code of v4 threw .* RangeError: stuck\n {2}at open \(lib\/jar\.ts:7:32\)/
  )
})
