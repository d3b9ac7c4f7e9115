import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { assertPassed, checkUpgrade, defineSpecification, describeExtent, describeReport } from '../src/index.js'
import { defineClass, defineContract, defineUpgrade, query, type SimulationContext } from '@instar/simulator-runtime'
import { versions } from './desk.js'
import { checkWithFixedSeed } from './fixed-seed.js'

const none = z.tuple([])

describe('the report of a check', () => {
  it('says in its first line which commands had no effect, and what to do', async () => {
    const report = await checkWithFixedSeed({ versions, budget: { histories: 2 } })
    expect(describeExtent(report)).toBe('2 histories; v1.unlock never succeeded; v1.remember never stored anything')
    expect(describeReport(report).split('\n')[0]).toMatch(
      /^No defect found in 2 histories; v1.unlock.*`opening` in defineCalls/
    )
  })

  it('has no verdict if its time limit ends it early', async () => {
    let nowMs = performance.now()
    const spy = vi.spyOn(performance, 'now').mockImplementation(() => nowMs)
    onTestFinished(() => spy.mockRestore())
    const onProgress = () => void (nowMs += 2000)
    const report = await checkUpgrade({ versions, seed: 1, budget: { histories: 100_000, timeMs: 1000 }, onProgress })
    expect(report).toMatchObject({ passed: false, isOutOfTime: true, plannedHistories: 100_000 })
    expect(() => assertPassed(report)).toThrow(/^The check has no verdict after 1 of 100000 histories/)
  })

  it.each([
    ['ignores a failure that does not repeat', (run: number) => run === 1, true],
    ['blames a failure that only sometimes repeats', (run: number) => run % 5 === 1, false]
  ])('%s', async (_, isWrong, passed) => {
    const lamp = defineContract('Lamp', { watts: query(none, z.int()) })
    let runs = 0
    const lampOf = (fails: () => boolean) =>
      defineClass(
        lamp,
        class {
          watts(): number {
            return fails() ? 0.5 : 40
          }
        }
      )
    const flaky = lampOf(() => isWrong(++runs))
    const report = await checkWithFixedSeed({ versions: [lampOf(() => false), flaky], budget: { histories: 4 } })
    expect(report.passed, describeReport(report)).toBe(passed)
    expect((report.failure ?? report.unrepeated)?.text).toContain('watts')
    expect(describeReport(report).includes('failed once, and then passed every time')).toBe(passed)
  })

  it('does not pass without a history', async () => {
    const report = await checkUpgrade({ versions, budget: { histories: 0 } })
    expect(() => assertPassed(report)).toThrow(/^The upgrade was not checked, because no history ran/)
  })

  it('restores the time zone of the process, also after concurrent checks', async () => {
    const before = process.env['TZ']
    await Promise.all([1, 2].map(seed => checkWithFixedSeed({ versions, seed, path: '2' })))
    expect(process.env['TZ']).toBe(before)
  })
})

describe('a class that throws for an empty name', () => {
  const initial = query(z.tuple([z.string()]), z.string())
  const [names, people] = [defineContract('Names', { initial }), defineContract('People', { initial })]
  class Names {
    initial(name: string): string {
      if (name === '') throw new RangeError('no letters')
      return name.charAt(0)
    }
  }
  class People {
    initial(name: string): string {
      return name.charAt(0)
    }
  }
  class FuturePeople {
    constructor(readonly ctx: SimulationContext<typeof names>) {}
    initial(name: string): Promise<string> {
      return this.ctx.delegate.initial(name)
    }
  }
  const [throwing, mended] = [defineClass(names, Names), defineClass(names, People)]
  const upgrade = defineUpgrade({ from: names, to: defineClass(people, People), future: FuturePeople })
  // Run two generated tests, because empty strings first appear as arguments in the second.
  const init = { budget: { histories: 2 } }

  it('is blamed, and not the simulation object that called it', async () => {
    const { failure } = await checkWithFixedSeed({ ...init, versions: [throwing, upgrade] })
    expect(failure?.text).toBe('Names.initial in the class of version 1 threw: no letters')
    expect(failure?.transcript).toContain('→ v2.initial("")')
  })

  it('is blamed with its own version if it is a patch', async () => {
    const { failure } = await checkWithFixedSeed({ ...init, versions: [mended, throwing] })
    expect(failure?.text).toBe('Names.initial in the class of version 2 threw: no letters')
  })

  it('does not fail the check of the patch that corrects it', async () => {
    const report = await checkWithFixedSeed({ ...init, versions: [throwing, mended] })
    expect(report.passed, describeReport(report)).toBe(true)
    expect(describeReport(report)).toMatch(/Some calls were skipped.*initial\(""\): Names \(version 1\) threw/)
  })

  it('gets no empty name if the specification assumes that there is none', async () => {
    const view = { read: () => null, write: () => undefined }
    const specification = defineSpecification(upgrade, {
      views: { old: view, new: view },
      invariant: () => true,
      map: () => null,
      shadows: { old: {}, new: {} },
      assume: { new: { initial: ([name]) => name !== '' } }
    })
    assertPassed(await checkWithFixedSeed({ ...init, versions: [throwing, upgrade], specifications: [specification] }))
  })
})
