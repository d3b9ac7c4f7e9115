import { expect, it } from 'vitest'
import { ProviderRanking } from '../../src/bundles/provider-ranking.js'

it('keeps half of the places for admitted peers that have failed, however many new identities offer a bundle', () => {
  const ranking = new ProviderRanking(
    () => 0,
    () => 0
  )
  const admitted = ['ada', 'bob', 'cyd']
  for (const peer of admitted) ranking.recordFailure(peer)
  const strangers = Array.from({ length: 10 }, (_, i) => `stranger ${i}`)
  const selected = ranking.selectProviders([...strangers, ...admitted], 4, peer => admitted.includes(peer))
  expect(selected).toEqual(['ada', 'bob', 'stranger 0', 'stranger 1'])
})
