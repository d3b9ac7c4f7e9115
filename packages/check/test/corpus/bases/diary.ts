import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectContext
} from '@instar/simulator-runtime'
import * as z from 'zod'
import type { UpgradeUnderTest } from '../mistake.js'

// A test upgrade: a patch of a diary of meter readings. The pagination cursor is a time in microseconds.

const reading = z.object({ meter: z.string(), value: z.int(), atMicros: z.int() })
type Reading = z.infer<typeof reading>

const diary = defineContract('Diary', {
  record: command(z.tuple([z.string(), z.int()]), z.void()),
  meters: query(z.tuple([]), z.int()),
  page: query(z.tuple([z.int().nullable()]), z.object({ readings: z.array(reading), next: z.int().nullable() })),
  today: query(z.tuple([z.string()]), z.string())
})

const zones = new Set(Intl.supportedValuesOf('timeZone'))

export class Diary {
  constructor(protected readonly ctx: ObjectContext) {}

  async record(meter: string, value: number): Promise<void> {
    const all = await this.all()
    await this.ctx.state.put(
      'all',
      [...all, { meter, value, atMicros: 1000 * this.ctx.now() + all.length }].slice(0, 30)
    )
  }

  async meters(): Promise<number> {
    return new Set((await this.all()).map(({ meter }) => meter)).size
  }

  async page(after: number | null): Promise<{ readings: Reading[]; next: number | null }> {
    const readings = (await this.all()).filter(({ atMicros }) => atMicros > (after ?? 0)).slice(0, 5)
    return { readings, next: readings[4]?.atMicros ?? null }
  }

  today(timeZone: string): string {
    const now = new Date(this.ctx.now())
    return zones.has(timeZone) ? now.toLocaleDateString('sv', { timeZone }) : now.toISOString().slice(0, 10)
  }

  protected async all(): Promise<Reading[]> {
    return (await this.ctx.state.get<string, Reading[]>('all')) ?? []
  }
}

export function createDiaryPatch(patch: typeof Diary): UpgradeUnderTest {
  return {
    versions: [defineClass(diary, Diary), defineUpgrade({ from: diary, to: defineClass(diary, patch) })],
    specifications: []
  }
}

export const correctDiary = createDiaryPatch(Diary)
