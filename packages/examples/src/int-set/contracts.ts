import { command, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'

export const colours = ['blue', 'red', 'green', 'yellow'] as const
const element = z.int()
const colour = z.enum(colours)
export type Colour = z.infer<typeof colour>

/** Version 1 of reference example A in docs/internals/rules.md: a set of integers. */
export const intSet = defineContract('IntSet', {
  insert: command(z.tuple([element]), z.void()),
  delete: command(z.tuple([element]), z.void()),
  contains: query(z.tuple([element]), z.boolean()),
  size: query(z.tuple([]), z.int())
})

/** Version 2 of reference example A in docs/internals/rules.md: every element has one colour. Inserting an element again changes its colour. */
export const colorSet = defineContract('ColorSet', {
  insertColor: command(z.tuple([element, colour]), z.void()),
  delete: command(z.tuple([element]), z.void()),
  /** Returns the colour of an element. Fails if the element is not in the set. */
  getColor: query(z.tuple([element]), colour),
  contains: query(z.tuple([element]), z.boolean())
})

/** Version 3 of reference example A in docs/internals/rules.md: it also counts the elements of each colour. */
export const countingColorSet = defineContract('ColorSet', {
  ...colorSet.methods,
  /** Returns the number of elements of each colour. It leaves out colours without elements. */
  countByColor: query(z.tuple([]), z.partialRecord(colour, z.int()))
})
