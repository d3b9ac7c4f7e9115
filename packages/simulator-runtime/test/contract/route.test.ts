import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import * as z from 'zod'
import { get, json, put } from '../../src/contract/route.js'
import {
  buildRoutePathPattern,
  httpRequestToRouteArgument,
  routeArgumentToHttpRequest
} from '../../src/contract/route-url.js'

test('an argument is unchanged after conversion to an HTTP request and back', async () => {
  const { http } = put('/notes/{id}.json', json(), json())
  const word = fc.string({
    unit: fc.constantFrom('a', '/', '?', '#', '%', '&', '=', '+', ' ', '.', '$', 'ü', '😀'),
    minLength: 1
  })
  const query = fc.record({ one: word, many: fc.array(word, { minLength: 2 }) })
  await fc.assert(
    fc.property(fc.record({ id: word, query, body: word }), argument => {
      const { url, body = '' } = routeArgumentToHttpRequest(http, argument)
      expect(httpRequestToRouteArgument(buildRoutePathPattern(http.path), url, JSON.parse(body))).toEqual(argument)
    })
  )
})

test('a route validates each part of its argument, and refuses a parameter that escapes the path', () => {
  const { input } = put('/notes/{id}', z.boolean(), json(), { query: z.object({ limit: z.coerce.number() }) })
  const check = (change: object) =>
    input['~standard'].validate([{ id: 7, query: { limit: '5' }, body: true, ...change }])
  expect(check({})).toEqual({ value: [{ id: '7', query: { limit: 5 }, body: true }] })
  expect(check({ body: 1 })).toMatchObject({ issues: [{ path: ['body'] }] })
  for (const id of ['', '..', '../other', undefined])
    expect(check({ id })).toMatchObject({ issues: [{ path: ['id'] }] })
})

test('an invalid path is refused when the contract is defined', () => {
  for (const path of ['notes', '/notes?all', '/{a}{b}', '/{a}/{a}', '/{body}'])
    expect(() => get(path, json())).toThrow(`The path ${path} is invalid`)
})
