import { correctAccounts, createAccountsUpgrade, FutureStatements } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

class Logs extends FutureStatements {
  override async $book(call: Parameters<FutureStatements['$book']>[0]) {
    const log = this.ctx.state.sublevel<string, number>('log')
    const followed = (await log.get('followed')) ?? 0
    if (followed >= 40) return []
    await log.put('followed', followed + 1)
    return super.$book(call)
  }
}

export default {
  planted: 'a shadow ignores commands after it has followed 40 of them',
  needs: 'a long history',
  found: { kind: 'shadow', naming: /(v1\.book[^]*?){41}/ },
  wrong: createAccountsUpgrade({ future: Logs }),
  corrected: correctAccounts
} satisfies Mistake
