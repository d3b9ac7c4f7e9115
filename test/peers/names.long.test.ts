import { expect, test } from 'vitest'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const service = (answer: string) => `
import { defineClass, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'
export default defineClass(defineContract('Word', { read: query(z.tuple([]), z.string()) }), class { async read() { return ${answer} } })`

test('commands show and accept the names of peers, until two peers have the same name', async () => {
  const author = await AuthorWorkspace.with({ 'first.ts': service("'word'") })
  const [first, second] = await author.start('--class first.ts --name ada', 2)
  await first.until('knows the other peer', ({ peers }) => peers[0]?.served !== undefined)
  expect(await author.succeed('status newest')).toMatch(/\nada +Word +v1 +committed\npeer-2 +Word/)
  expect(await author.succeed('call read --peer peer-2')).toContain('v1 at peer-2,')
  expect(await author.fail(2, 'member gone peer-2 --yes')).toContain(second!.id)

  await second!.stop()
  await second!.start({ words: ['--name', 'ada'] })
  await first.until('knows the new name', ({ peers }) => peers[0]?.name === 'ada')
  const shown = `ada…${second!.id.slice(-8)}`
  expect(await author.succeed('status')).toContain(`\n${shown} `)
  expect(await author.fail(2, 'member revoke ada')).toContain('matches several peers')
  expect(await author.succeed(`member revoke ${shown} --dry-run`)).toContain(second!.id)
})

test('`why` names the version of a patch whose method has failed', async () => {
  const author = await AuthorWorkspace.with({ 'first.ts': service("'word'"), 'wrong.ts': service('7') })
  await author.start('--class first.ts', 1)
  await author.succeed(`release wrong.ts ${quickReleaseOptions}`)
  await author.fail(1, 'call read')
  expect(await author.succeed('why')).toContain('Word v2, read: OutOfContract')
})
