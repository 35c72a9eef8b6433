"""A probe or migration: it watches under the service's name, and ends after the given number of seconds."""

import sys
import time

import onevalue

flags = onevalue.watch()
flags.enabled("shop.checkout")
time.sleep(float(sys.argv[1]))
