import { defineContract, defineProgram, defineUpgrade, translate } from '@instar/simulator-runtime'
import methods from './program/v2.proto.ts'
import { v1 } from './v1.ts'

const v2 = defineContract('Shop', methods)

export default defineUpgrade({
  from: v1,
  to: defineProgram(v2, {
    files: 'program',
    run: ['/usr/bin/python3', '-u', 'server.py', 'v2', '{port}', '{members}'],
    ready: 'grpc'
  }),
  future: translate(v2, v1, {
    Quotes_Get: async (article, old) => ({ amount: BigInt(Math.round((await old.Prices_Get(article)).amount * 100)) })
  }),
  past: translate(v1, v2, {
    Prices_Get: async (article, next) => ({ amount: Number((await next.Quotes_Get(article)).amount) / 100 })
  })
})
