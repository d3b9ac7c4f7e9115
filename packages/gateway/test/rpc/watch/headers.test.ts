import { expect, it } from 'vitest'
import { startWebClass } from '../../web-class.js'
import { createSubscriptions } from './watch-kit.js'

it('subscribers share a rerun only if they have the same value of the header that the class reads', async () => {
  let round = 1
  let runs = 0
  const { call } = await startWebClass(ctx => {
    runs++
    ctx.setHeader('Set-Cookie', 'ignored=1')
    return `${ctx.header('Cookie') ?? 'stranger'} ${round}`
  })
  const { watch, subscriptions } = createSubscriptions({
    host: { call: (header, body) => call({ ...header, className: 'Site' }, body) }
  })
  const watchers = [['cookie', 'ada'], ['cookie', 'ada', 'user-agent', 'other'], ['cookie', 'bob'], []].map(headers =>
    watch('look', [], { caller: 'http:(public)', headers })
  )
  const next = () => Promise.all(watchers.map(each => each.next()))
  await next()
  round = 2
  runs = 0
  subscriptions.invalidate('all')
  expect([await next(), runs]).toEqual([['ada 2', 'ada 2', 'bob 2', 'stranger 2'], 3])
})
