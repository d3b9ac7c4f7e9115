import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'

test.for(['copy', 'exact'])('a program with one more route serves both versions, and rolls back by %s', async back => {
  const author = await AuthorWorkspace.with({})
  const [peer] = await author.start(`--class ${fixtureModule('http/validated')}`, 1, '--allow-programs')
  const ask = async (path: string, version: number) => JSON.stringify(await fetchJson(peer, path, undefined, version))
  const reach = (phase: string) =>
    peer.until(`has the phase ${phase}`, ({ versions }) =>
      versions.some(each => each.version === 2 && each.phase === phase)
    )
  const terms = `--yes --no-wait --probation 0s --stable 1h --schedule manual --back ${back}`
  await author.succeed(`release ${fixtureModule('http/extended')} ${terms}`)
  await reach('waiting')
  expect(await ask('/old', 2)).toContain('"one"')
  expect(await ask('/more', 2)).toContain('Disallowed')

  await peer.control.approve(2)
  await reach('trial')
  for (const answer of [await ask('/old', 1), await ask('/more', 2)]) expect(answer).toContain('"two"')
  expect(await author.succeed('why')).toContain(back === 'exact' ? 'rollback: exact' : 'rollback: to the state before')

  await peer.control.rollBack(2)
  await peer.until('runs version 1', ({ running }) => running.version === 1)
  expect(await ask('/old', 1)).toContain('"one"')
})
