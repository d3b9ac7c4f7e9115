import { expect, it } from 'vitest'
import { toDatabaseBinding } from '../../src/descriptor/volumes.js'

it.each([
  ['postgresql://u:a%40b:c@h:1/d?sslmode=require', 'postgresql://u@h:1/d?sslmode=require', 'a@b:c'],
  ['postgresql://u:a?b@/d?host=/run', 'postgresql://u@/d?host=/run', 'a?b'],
  ['postgresql://h/d?password=x&user=u', 'postgresql://h/d?user=u', 'x'],
  ['redis://:x@[::1]:1', 'redis://[::1]:1', 'x'],
  ['postgresql:///d', 'postgresql:///d', undefined]
])('takes the password out of %s', (url, address, password) => {
  expect(toDatabaseBinding(`own:${url}`)).toEqual({ isOwn: true, url, address, password })
})

it.each(['x://h/d', 'own:host=h password=x', 'own:x://u:a@b@h', 'own:x://u:a/b@h', 'own:x://u:1%@h'])(
  'refuses %s',
  value => {
    expect(toDatabaseBinding(value)).toBeUndefined()
  }
)
