import { defineProgram, defineUpgrade, translate } from '@instar/simulator-runtime'
import { cents, dollars } from './api.ts'

export default defineUpgrade({
  from: dollars,
  to: defineProgram(cents, { files: 'v2', run: ['python3', 'prices.py', '{port}', '{members}'] }),
  future: translate(cents, dollars, { price: async (_, old) => (await old.price({})) * 100 }),
  past: translate(dollars, cents, { price: async (_, next) => (await next.price({})) / 100 })
})
