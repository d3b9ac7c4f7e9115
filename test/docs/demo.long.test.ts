import { describe, expect, it } from 'vitest'
import { expectNothingLeft, startDemo } from './demo.js'

describe('npm run demo', () => {
  it('upgrades the store despite a kill and a late joiner, and stops a bad release at one store', async () => {
    const { folder, printed, ended } = await startDemo()
    const code = await ended
    const { out, err } = printed
    expect(code, out + err).toBe(0)
    expect(out).toMatch(/dan is killed[^]*fay joins[^]*all stores have committed version 2/)
    expect(out.match(/\w+ runs version 3/g)).toHaveLength(1)
    expect(out).toMatch(/Version 3 stopped at \w+: .*merge/)
    expect(out.match(/^Client .*: \d{2,} right answers/gm)).toHaveLength(3)
    await expectNothingLeft(folder)
  })

  it('refuses an unknown option, and prints its usage', async () => {
    const { printed, ended } = await startDemo('--fast')
    expect(await ended).toBe(2)
    expect(printed.err).toMatch(/--fast[^]*Usage: npm run demo/)
  })
})
