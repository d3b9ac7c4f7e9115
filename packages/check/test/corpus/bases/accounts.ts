import { isDeepStrictEqual } from 'node:util'
import {
  callsOf,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectContext,
  type Shadowed
} from '@instar/simulator-runtime'
import { defineSpecification } from '@instar/check'
import * as z from 'zod'
import type { UpgradeUnderTest } from '../mistake.js'
import { entriesView, mapValues } from './entries-view.js'

// A test upgrade: a twin upgrade of accounts with bookings. Version 1 stores a booking's time in milliseconds, and version 2 as a UTC day
// and time of day.

export const centsMax = 5_000_000_000
const account = z.string().max(40)
const payment = z.object({ cents: z.int().min(-centsMax).max(centsMax), note: z.string().max(140).optional() })
const booking = payment.extend({ by: z.string(), atMs: z.int() })
const line = payment.extend({ by: z.string(), day: z.string(), time: z.string() })
type Payment = z.infer<typeof payment>
type Booking = z.infer<typeof booking>
type Line = z.infer<typeof line>

const book = command(z.tuple([account, payment]), z.void())
const accounts = defineContract('Accounts', { book, bookings: query(z.tuple([account]), z.array(booking)) })
const statements = defineContract('Statements', { book, statement: query(z.tuple([account]), z.array(line)) })

export function toLine({ atMs, ...rest }: Booking): Line {
  const [day = '', time = ''] = new Date(atMs).toISOString().split('T')
  return { ...rest, day, time }
}

class Accounts {
  constructor(protected readonly ctx: ObjectContext) {}

  async book(account: string, payment: Payment): Promise<void> {
    await this.ctx.state.put(account, [
      ...(await this.bookings(account)),
      { ...payment, by: this.ctx.caller, atMs: this.ctx.now() }
    ])
  }

  async bookings(account: string): Promise<Booking[]> {
    return (await this.ctx.state.get<string, Booking[]>(account)) ?? []
  }
}

class Statements {
  constructor(protected readonly ctx: ObjectContext) {}

  async book(account: string, payment: Payment): Promise<void> {
    const line = toLine({ ...payment, by: this.ctx.caller, atMs: this.ctx.now() })
    await this.ctx.state.put(account, [...(await this.statement(account)), line])
  }

  async statement(account: string): Promise<Line[]> {
    return (await this.ctx.state.get<string, Line[]>(account)) ?? []
  }
}

export class FutureStatements extends Statements {
  async $book({ args }: Shadowed<typeof accounts, 'book'>) {
    await this.book(...args)
    return [callsOf(statements).book(...args)]
  }
}

export class PastAccounts extends Accounts {
  async $book({ args }: Shadowed<typeof statements, 'book'>) {
    await this.book(...args)
    return [callsOf(accounts).book(...args)]
  }
}

interface Parts {
  /**
   * Three hooks with which a test plants a mistake in the twin's mapping. They convert an account's key, a single booking, and the final
   * list of bookings.
   */
  readonly mapKey: (account: string) => string
  readonly mapBooking: (booking: Booking) => Line
  readonly mapLines: (lines: Line[]) => Line[]
  readonly future: typeof FutureStatements
  readonly past: typeof PastAccounts
}

export function createAccountsUpgrade({
  mapKey = account => account,
  mapBooking = toLine,
  mapLines = lines => lines,
  future = FutureStatements,
  past = PastAccounts
}: Partial<Parts> = {}): UpgradeUnderTest {
  const upgrade = defineUpgrade({
    from: accounts,
    to: defineClass(statements, Statements),
    twin: {
      map: ({ key, value }, { newState }) => newState.put(mapKey(key), mapLines((value as Booking[]).map(mapBooking))),
      future,
      past
    }
  })
  const map = (old: ReadonlyMap<string, Booking[]>) => mapValues(old, bookings => bookings.map(toLine))
  const specification = defineSpecification(upgrade, {
    views: { old: entriesView<Booking[]>(), new: entriesView<Line[]>() },
    invariant: (old, next) => isDeepStrictEqual(map(old), next) || 'other bookings',
    map,
    shadows: {
      old: { book: (_, { after }) => map(after) },
      new: {
        book: (old, { args: [account, payment], now, caller }) =>
          new Map(old).set(account, [...(old.get(account) ?? []), { ...payment, by: caller, atMs: now }])
      }
    }
  })
  return { versions: [defineClass(accounts, Accounts), upgrade], specifications: [specification] }
}

export const correctAccounts = createAccountsUpgrade()
