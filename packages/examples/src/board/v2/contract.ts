import * as z from 'zod'
import { createContract } from '../lib/contract.ts'

export const Task = z.object({ title: z.string().min(1).max(200), column: z.enum(['todo', 'doing', 'done']) })
export type Task = z.infer<typeof Task>

export const { contract, Edit } = createContract(Task)
