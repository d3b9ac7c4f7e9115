import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { expect, test } from 'vitest'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const tally = await readFile(join(import.meta.dirname, '../releases/tally.ts'), 'utf8')

test('two authors who release at the same moment read that the version is forked, and a halt names a stopped member', async () => {
  const author = await AuthorWorkspace.with({ 'tally.ts': tally })
  const [, second] = await author.start('--class tally.ts', 2)
  await cp(author.path('keys'), author.path('keys-2'), { recursive: true })

  /** Both authors answer the question at the same moment. */
  function releaseTogether(round: number) {
    const asked = [Promise.withResolvers<string>(), Promise.withResolvers<string>()]
    const releases = ['keys', 'keys-2'].map(async (keys, i) => {
      await writeFile(author.path(`${i}.ts`), `export { default } from './tally.js'\nexport const id = '${round}.${i}'`)
      const line = `release ${i}.ts --keys ${keys} --data peer-${i + 1} --out out-${i} --stable 0s --no-wait`
      const ask = async () => {
        asked[i]!.resolve('y')
        return (await Promise.all(asked.map(each => each.promise)))[i]!
      }
      const options = { cwd: author.network.directory, canAsk: true, ask }
      return runCliCaptured(line.split(' '), options).finally(() => asked[i]!.resolve('y'))
    })
    return Promise.all(releases)
  }

  // If one author is a moment faster, the other one is refused in time, and nothing forks.
  let ends = await releaseTogether(0)
  for (let round = 1; round < 5 && ends.some(each => each.code === 0); round++) ends = await releaseTogether(round)
  const forked = /Version (\d) is forked: .* instar network resolve \1 <hash>/
  for (const { out, err } of ends) {
    expect(err).toMatch(forked)
    expect(out).not.toContain('To try again')
  }
  for (const line of [`release 0.ts ${quickReleaseOptions}`, 'revert --yes', 'proposal publish out-0/proposal.json'])
    expect(await author.fail(4, line)).toMatch(forked)

  await second!.stop()
  const halted = await author.succeed('halt 2 --yes')
  expect(halted).toMatch(/Not (reached|confirmed): 1 \w+ member \(.+\)/)
  expect(halted).toContain('can still install and commit version 2')
})
