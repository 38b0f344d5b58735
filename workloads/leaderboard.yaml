# Game leaderboards in sorted sets, for Redis and Valkey: 100 boards of 1,000
# players each. A few boards get most of the traffic.
version: 1
name: leaderboard
records: 100
value-size: 200B
keys:
  distribution: zipfian
  exponent: 0.8
key-spaces:
  player: {count: 1000}
load:
  - ZADD board:{key} {int} user:{player}
  - HSET user:{player} profile {value} games 0
commands:
  add-score: ZINCRBY board:{key} {int:1..100} user:{player}
  top-ten: ZREVRANGE board:{key} 0 9 WITHSCORES
  rank: ZREVRANK board:{key} user:{player}
  profile: HGETALL user:{player}
mix:
  add-score: 25
  top-ten: 35
  rank: 25
  profile: 15
