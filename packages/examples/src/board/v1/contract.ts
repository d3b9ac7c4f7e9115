import * as z from 'zod'
import { createContract } from '../lib/contract.ts'

export const Task = z
  .object({ text: z.string().min(1).max(200), active: z.boolean(), done: z.boolean() })
  .refine(({ active, done }) => !(active && done), 'a task cannot be both active and done')
export type Task = z.infer<typeof Task>

export const { contract, Edit } = createContract(Task)
