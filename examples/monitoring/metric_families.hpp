// metric_families: collects the values of one scrape, and writes them as Prometheus reads them.
#pragma once

#include <prometheus/metric_family.h>
#include <prometheus/text_serializer.h>

#include <cstdint>
#include <string>
#include <vector>

namespace lockstep::examples {

class metric_families {
 public:
  using labels = std::vector<prometheus::ClientMetric::Label>;

  void gauge(const std::string& name, const std::string& help, double value, labels with = {}) {
    add(name, help, prometheus::MetricType::Gauge, std::move(with)).gauge.value = value;
  }
  void counter(const std::string& name, const std::string& help, std::uint64_t value, labels with = {}) {
    add(name, help, prometheus::MetricType::Counter, std::move(with)).counter.value = static_cast<double>(value);
  }
  [[nodiscard]] std::string text() const { return prometheus::TextSerializer().Serialize(all_); }

 private:
  // Metrics of one family follow each other.
  prometheus::ClientMetric& add(const std::string& name, const std::string& help, prometheus::MetricType type,
                                labels with) {
    if (all_.empty() || all_.back().name != name) {
      prometheus::MetricFamily family;
      family.name = name;
      family.help = help;
      family.type = type;
      all_.push_back(std::move(family));
    }
    prometheus::ClientMetric metric;
    metric.label = std::move(with);
    return all_.back().metric.emplace_back(std::move(metric));
  }

  std::vector<prometheus::MetricFamily> all_;
};

}  // namespace lockstep::examples
