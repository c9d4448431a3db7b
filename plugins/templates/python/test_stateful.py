import unittest

import levada_testing
from levada_testing import handled

levada_testing.without_bindings()

from app import Module, Stateful


def order(time, value, **stored):
    return {"key": "acme", "time": time, "source": "orders", "record": {"value": value}, **stored}


class Test(unittest.TestCase):
    def setUp(self):
        Module().init('{"quiet_ms":1000}')

    def test_amounts_add_up_and_move_the_timer(self):
        first = handled(Stateful(), order(0, {"amount": 12}))
        self.assertEqual(first, {"state": {"count": 1, "sum": 12}, "timer": 1000})
        second = handled(Stateful(), order(500, {"amount": 30}, **first))
        self.assertEqual(second, {"state": {"count": 2, "sum": 42}, "timer": 1500})
        out_of_order = handled(Stateful(), order(100, {"amount": 1}, **second))
        self.assertEqual(out_of_order["timer"], 1500)

    def test_a_record_without_an_amount_changes_nothing(self):
        for value in [{}, {"amount": "12"}, {"amount": True}, None, [1]]:
            self.assertEqual(handled(Stateful(), order(0, value)), {})

    def test_the_timer_emits_the_total_and_removes_the_state(self):
        result = handled(Stateful(), {"key": "acme", "time": 1500, "state": {"count": 2, "sum": 42}})
        self.assertEqual(result, {"state": None, "emit": [{"value": {"count": 2, "sum": 42}}]})


if __name__ == "__main__":
    unittest.main()
