import { expect, it } from 'vitest'
import { draftRelease } from '../../src/draft/draft-release.js'
import { stripUpgradeCode } from '../../src/draft/inputs.js'
import { classModule, createPlannerContext, firstVersion, releaseSettings } from '../builders.js'

it.each([
  ['continues', 'ends', '>=0.6.0', ['now ends the method, which it does not in version 1']],
  ['continues', 'continues', '>=0.5.0', ['update @instar/simulator-runtime']],
  ['ends', 'ends', '>=0.6.0', []]
] as const)(
  'if a method %s after a redirect, a release in which it %s needs %s and says %j',
  async (before, after, runtime, words) => {
    const context = createPlannerContext([firstVersion])
    const at = async (name: string, version: number) => {
      const found = await context.published.at(name, version)
      return stripUpgradeCode({ ...found, facts: { ...found.facts, afterRedirect: before } })
    }
    const module = classModule('new', { afterRedirect: after, uses: [after === 'ends' ? 'redirect' : 'headers'] })
    const sources = [{ entry: module.source, readModule: () => Promise.resolve(module) }]
    const { hints, descriptor } = await draftRelease(sources, releaseSettings, { ...context, published: { at } })
    expect(descriptor.runtime).toBe(runtime)
    expect(hints.filter(each => each.includes('redirect'))).toEqual(
      words.map(each => expect.stringContaining(each) as unknown)
    )
  }
)
